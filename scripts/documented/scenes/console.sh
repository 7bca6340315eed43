# shellcheck shell=bash
node_with_events t/c042/events
scribe query t/c042/ user:ann --time at --from 2026-03-01 --until 2026-04-01 --out march.evidence
@type 'scribe verify'
@untyped /ui/ 'an address'
