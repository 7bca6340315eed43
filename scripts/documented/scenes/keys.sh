# shellcheck shell=bash
node_with_events audit/app
scribe checkpoint >pinned.txt
@type 'scribe policy update'
scribe checkpoint >newest.txt
stop
rm scribe-keys/last-signed
@type --trust-checkpoint
scribe serve
stop
@type --new-keys
scribe get audit/app
@prints login
