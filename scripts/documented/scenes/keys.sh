# shellcheck shell=bash
node_with_events audit/app
@type 'scribe policy update'
scribe checkpoint >newest.txt
stop
rm scribe-keys/last-signed
@type --trust-checkpoint
scribe serve
stop
mv scribe-keys/ledger.key owner.key
@type --new-keys
scribe get audit/app
@prints login
