# shellcheck shell=bash
node_with_events t/c042/events
python3 tests/interop/signing_in/receiver.py 8088 received &
eventually curl -fs -d '' http://127.0.0.1:8088
@replace https://siem.example.com http://127.0.0.1:8088
@replace https://splunk.example.com:8088 http://127.0.0.1:8088
@replace '1,000 events, up to index 70,211' '2 events, up to index …'
@type siem.json
echo 'Authorization: Splunk TOKEN' >splunk.headers
@type splunk.json
grep -c leaf_hash received
@prints 4
