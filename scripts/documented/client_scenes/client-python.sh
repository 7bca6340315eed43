# shellcheck shell=bash
# All blocks of the Python client's README are one program.
@replace 'pip install ../scribe-ledger' '# pip install ../scribe-ledger'
@type 'scribe serve'
@untyped pytest "it runs the client's own tests"
@save-all python blocks
scribe index add audit/shop user.name --time at
scribe describe audit/shop --time at --who user.name --what did
cat blocks/* >readme.py
python-with-arrow readme.py | tee printed
@prints 'reading/4999 True'
grep '^100 EUR [0-9]* 20' printed
grep '^condition_failed [0-9]' printed
grep -F "1 ('unproved',)" printed
grep '^audit/shop 1 1 ' printed
grep -F '3 values are gone; held: ()' printed
grep -F 'erased on request T-17' printed
scribe verify march.evidence --vkey ledger.vkey --conclusive=false
scribe verify refunds.evidence --vkey ledger.vkey
