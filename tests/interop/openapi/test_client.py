"""test_client.py URL TOKEN: uses the client of openapi-python-client, and prints a receipt."""

import io
import sys

from generated import AuthenticatedClient, Client, models
from generated.api.default import append, continue_query, get, history, list_keys, put, query, receipt, transact
from generated.types import File

KEY = "python/order 7"
STREAM = "python/audit"
url, token = sys.argv[1:]
client = AuthenticatedClient(url, token)


def body(content: bytes) -> File:
    return File(io.BytesIO(content))


assert put.sync(KEY, client=Client(url), body=body(b"paid")).code == models.ErrorCode.UNAUTHORIZED
written = put.sync(
    KEY, client=client, body=body(b"paid"), wait=models.PutWait.PUBLISHED, idempotency_key="7", if_none_match="*"
)
other = put.sync(KEY, client=client, body=body(b"open"), idempotency_key="7")
assert (other.first_outcome, other.current_index) == ("written", written.index), other

read = get.sync_detailed(KEY, client=client, consistency=models.GetConsistency.STALE, scribe_min_index=written.index)
assert read.parsed.payload.read() == b"paid"
assert get.sync_detailed(KEY, client=client, if_none_match=read.headers["ETag"]).status_code == 304
assert [version.index for version in history.sync(KEY, client=client).versions] == [written.index]
assert [found.key for found in list_keys.sync(client=client, prefix="python/", details=True).keys] == [KEY]
request = models.TransactionRequest.from_dict({"operations": [{"put": {"key": "python/a", "value": "1"}}]})
assert len(transact.sync(client=client, body=request).entries) == 1

for _ in range(2):
    assert append.sync(STREAM, client=client, body=body(b'{"user":"ann"}\n{"user":"bob"}\n'), keep_repeats=True).events == 2
assert append.sync(STREAM, client=client, body=models.AppendJsonBody.from_dict({"user": "ann"})).events == 1
page = query.sync(client=client, prefix=STREAM, filter_="user:ann", limit=10)
assert [entry.value for entry in page.entries] == ['{"user":"ann"}'] * 3, page
first = query.sync(client=client, prefix=STREAM, limit=2)
rest = continue_query.sync(client=client, prefix=STREAM, cursor=first.next_, body=body(first.carry.encode()))
assert (first.summary.partial, rest.summary.partial, rest.summary.counts.results) == (True, False, 5), rest

print(receipt.sync(KEY, client=client, index=written.index))
