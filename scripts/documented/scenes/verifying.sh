# shellcheck shell=bash disable=SC2016
node_with_events audit/app
scribe query audit/app user:ann --out march.evidence
scribe put greeting hello
scribe put invoices/1 paid
@type invoice.tlog-proof
# The walk has no network, and this environment has the packages.
@replace 'python3 -m venv venv' 'ln -s "$VENV" venv'
@type verify_evidence.py
@type verify_receipt.py
@type roots.py
@type --latest
@untyped 'cd tests/interop/' 'tests/interop/run runs these programs'
@untyped litewitness 'the page says so'
