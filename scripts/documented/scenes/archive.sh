# shellcheck shell=bash disable=SC2016
# tests/interop/run restores from a real S3 server.
@replace s3://my-bucket 'file://$PWD/bucket'
@replace /backup backup
@replace 70000 4
mkdir -p backup bucket/ledger bucket/ledger-2
@type 'scribe archive check'
scribe serve --archive "file://$PWD/bucket/ledger" --archive-interval 1s
for value in 1 2 3; do scribe put a "$value" --wait archived; done
@type 'scribe export'
@type --follow
# Both banners together name one key.
sed -n 's/^  public key .*+.*/&/p' scribe-*.log | sort -u | wc -l | grep -x 1
scribe get a --server http://127.0.0.1:8005
@prints 3
scribe checkpoint >newest.txt
stop
@type 'scribe archive copy'
mv scribe-keys backup
rm -r scribe-data backup/scribe-keys/last-signed
@type --trust-checkpoint
scribe get a
@prints 3
stop
rm -r scribe-data new-keys bucket/ledger-2/*
@type --new-archive
scribe get a
stop
rm -r scribe-data scribe-keys bucket/ledger/*
@type 'scribe archive keygen'
