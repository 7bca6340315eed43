# shellcheck shell=bash
node_with_events t/c042/events
@type 'app.py keys'
@save '[issuers.app]' access.toml
scribe access apply access.toml
@save jwt.encode link.py
python3 - >token <<'PYTHON'
import time, types, jwt
user, private_key = types.SimpleNamespace(id="ann", customer_id="c042"), open("app-private.pem").read()
exec(open("link.py").read())
print(link.partition("#token=")[2])
PYTHON
scribe query t/c042/ action:refund --token-file token
@prints 'Ann Lee'
