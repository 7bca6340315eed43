# shellcheck shell=bash disable=SC2016
scribe serve
scribe put invoices/1 paid
for user in u-1042 u-1113; do
  printf '{"user":{"username":"%s"},"verb":"delete","stageTimestamp":"2026-03-05T09:00:00Z"}\n' "$user"
done | scribe append audit/k8s
scribe index add audit/k8s user.username --time stageTimestamp
scribe policy show >policy.txt
@type invoice.tlog-proof
@type --where
@type --filter-time
@replace 3632 '"$(scribe checkpoint | sed -n 2p)"'
@type 'scribe erase'
@untyped /ui/ 'an address'
