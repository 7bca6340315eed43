# shellcheck shell=bash disable=SC2016
node_with_events audit/app
scribe checkpoint >january.txt
@type 'scribe access add auditor'
@type 'scribe verify march.evidence'
@prints 'No others'
@type 'scribe policy update'
# The same block audits a running node, a stopped node and a mirror.
@replace 'scribe audit ./scribe-data' 'scribe export --tiles tiles; stop; scribe audit ./scribe-data'
@type 'a public mirror'
scribe serve
@type --advance
@type --evidence
scribe access add monitor --audit >monitor.token
@replace 'https://a.example https://b.example https://c.example' http://127.0.0.1:8001
@type 'scribe monitor'
@replace " --log 'VKEY ORIGIN'" ''
@replace VKEY '"$(cat ledger.vkey)"'
@type 'scribe witness'
@untyped witness.example/w1+ 'the keys are shortened'
