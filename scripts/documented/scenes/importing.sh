# shellcheck shell=bash
scribe serve
printf '%s\n' 'Number;Date;Clerk;Item;Price' '001;01.03.2024;Müller;"Screen 27""; black";199,90' '002;02.03.2024;Lee;Cable;9,90' >orders.csv
@type 'scribe convert csv'
echo '{"type":"order","id":7,"at":"2026-03-05T09:00:00Z","user":{"name":"ann"},"comment":"late"}' >events.jsonl
@type 'scribe convert jsonl events'
@untyped from_immudb.py 'it needs an immudb server'
