# shellcheck shell=bash disable=SC2016,SC2034,SC2046,SC2094
addresses 10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4 10.0.0.5 10.0.0.6 10.0.0.9 10.1.0.1 10.1.0.2 10.1.0.3
# Each machine is a directory, whose scribe.toml has its addresses.
machine() {
  mkdir -p "$HOME/$1" && cd "$HOME/$1" && printf 'http_addr = "127.0.0.%s:8001"\nraft_addr = "10.0.0.%s:9001"\n' "$1" "$1" >scribe.toml
}
id_at() { scribe cluster status --output json | python3 -c 'import json, sys; print(next(one["node_id"] for one in json.load(sys.stdin)["members"] if one["raft_addr"] == sys.argv[1]))' "10.0.0.$1:9001"; }
machine 1
scribe serve --raft-addr 127.0.0.1:9001
scribe put a 1
stop
@type 'scribe cluster init'
@type operator.sock
export SCRIBE_SERVER=unix:$HOME/1/scribe-keys/operator.sock
machine 4
@type '--raft-addr 10.0.0.4'
dead=$!
machine 5
(umask 077; scribe cluster token >token)
scribe serve --join token
eventually sh -c 'test "$(scribe cluster status | grep -c -w "follower\|leader")" = 3'
stop "$dead"
machine 6
@replace 'replace 2 --by 10' 'replace "$(id_at 4)" --by "$(id_at 6)"'
@type --learner
last=$!
@replace 'systemctl restart scribe' 'stop "$last" && scribe serve --member'
@type '--wait 5m'
stop $!
@replace 0.0.0.0:8001 10.0.0.9:8001
@type '--raft-addr 10.0.0.9'
eventually sh -c 'scribe cluster status | grep "raft 10.0.0.9"'
second=$(id_at 5) third=$(id_at 9)
stop
(cd ../5 && command scribe serve --member --raft-addr 10.1.0.2:9001 &>moved.log) &
(command scribe serve --member --raft-addr 10.1.0.3:9001 &>moved.log) &
cd ../1 || exit
@replace '… --raft-addr' --raft-addr
@replace 'peer 2=' 'peer "$second"='
@replace 'peer 3=' 'peer "$third"='
@type --peer
eventually sh -c 'test "$(scribe cluster status | grep -c "raft 10.1.0")" = 3'
scribe put a 2
stop
unset SCRIBE_SERVER
@type --stale
# The load balancer gets a new cluster, with TLS and a token. Writes continue when a node is killed.
kill $(jobs -p)
wait
mkdir "$HOME/balanced" && cd "$HOME/balanced" || exit
scribe cluster init --out . --node 1=10.0.0.1:9001,10.0.0.1:8001 --node 2=10.0.0.2:9001,10.0.0.2:8001 --node 3=10.0.0.3:9001,10.0.0.3:8001
for n in 1 2 3; do
  env -C "node-$n" scribe serve --member --key-dir keys --raft-addr "10.0.0.$n:9001" --http-addr "10.0.0.$n:8001" --http-tls-cert auto &>"node-$n.log" &
done
third=$!
scribe cluster status --wait 2m --server unix:node-1/keys/operator.sock
scribe access add shop --write-all --key-dir node-1/keys >shop.token
cat node-*/keys/http-ca.pem >scribe-ca.pem
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=localhost -addext subjectAltName=DNS:localhost \
  -addext basicConstraints=CA:FALSE -keyout balancer.pem.key -out balancer.pem
@save redispatch haproxy.cfg
haproxy -db -f haproxy.cfg &>haproxy.log &
eventually curl -f --cacert balancer.pem https://localhost:8443/health/ready
kill -9 "$third"
scribe put a 1 --server https://localhost:8443 --cacert balancer.pem --token-file shop.token
