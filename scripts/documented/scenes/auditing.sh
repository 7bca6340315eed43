# shellcheck shell=bash disable=SC2016
node_with_events audit/app
scribe checkpoint >january.txt
@type 'scribe access add auditor'
@type 'scribe verify march.evidence'
@prints 'No others'
@type --up-to
@prints 'No others'
scribe forget T-17 --server unix:scribe-keys/operator.sock --in audit/app --filter '@kind:put' --yes
mv T-17-*.jsonl T-17-2026-04-02.jsonl
scribe query audit/app 'user:"Ann Lee"' --out march.evidence
@replace " | jq '.order.values_by_key[\"audit/app\"]'" ''
@type --accept-erasures
@prints 'No others match, except at most'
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
