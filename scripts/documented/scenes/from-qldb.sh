# shellcheck shell=bash
scribe serve
@replace 'aws s3 sync s3://BUCKET/PREFIX' 'cp -r testdata/qldb/ion'
@type 'scribe convert qldb'
@untyped amazon.ion 'it needs a package of Amazon'
@type 'scribe index add'
@save scribe.connect 1.py
@save 'transfer = ' 2.py
@save cars.save 3.py
@save all=True 4.py
cat ./?.py | python3
@prints "['17', '16']"
@type revision.tlog-proof
