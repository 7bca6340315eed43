"""A program written against release 687d9fce. It calls each public function of the Python client. Never change it."""

import asyncio
import json
import os
import warnings
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pyarrow.parquet
import scribe_ledger as scribe

VKEY, POLICY, OPEN_URL = os.environ["LEDGER_VKEY"], os.environ["LEDGER_POLICY"], os.environ["LEDGER_URL"]
URL = OPEN_URL.replace("://", f"://{os.environ['LEDGER_TOKEN']}@")
INDEXED_URL, INDEXED_VKEY = os.environ["INDEXED_URL"], os.environ["INDEXED_VKEY"]


def raised(kind, call):
    try:
        call()
    except kind as error:
        assert isinstance(error, scribe.ScribeError)
        return error
    raise AssertionError(f"no {kind.__name__}")


class Memory:
    text = None

    def load(self):
        return self.text

    def store(self, text):
        self.text = text


def writes(ledger):
    options = {"content_type": "text/plain", "metadata": {"who": "ann"}, "if_absent": True, "idempotency_key": "first"}
    one = ledger.put("a/1", "one", **options)
    assert (one.key, one.key_bytes, one.kind, one.deleted, one.previous) == ("a/1", b"a/1", "put", False, None)
    assert (one.value, one.text, one.content_type, dict(one.metadata)) == (b"one", "one", "text/plain", {"who": "ann"})
    assert one.author.startswith("p") and one.origin == VKEY.split("+")[0] and one.tree_size > one.index
    assert abs(one.time.timestamp() * 1000 - one.timestamp_ms) < 1 and len(one.leaf_hash) == 64
    assert ledger.put("a/1", "one", **options).index == one.index
    two = ledger.put(key=b"a/1", value=b"two", if_index=one.index, wait="archived")
    assert two.previous == one.index
    appended = ledger.put("a/2", "soon gone", wait="appended")
    assert isinstance(appended, scribe.Appended) and appended.verify().leaf_hash == appended.leaf_hash
    assert ledger.delete("a/2", if_index=appended.index, idempotency_key="gone", wait="published").deleted
    counts = []
    many = [("b/1", "1"), scribe.Write("b/2", b"2", content_type="a/b", metadata={"n": "2"}, idempotency_key="b2")]
    many += [scribe.Write("b/1", delete=True), ("", "no key")]
    results = list(ledger.put_many(many, progress=lambda done, total: counts.append((done, total))))
    assert [result.kind for result in results[:3]] == ["put", "put", "delete"] and results[1].content_type == "a/b"
    assert isinstance(results[3], scribe.ScribeError) and counts[-1] == (4, 4)
    return one, two


def reads(ledger, one, two):
    assert isinstance(ledger.get("a/1"), scribe.IncludedValue) and ledger.get("a/1").text == "two"
    assert ledger.get("a/1", index=one.index).text == ledger.get("a/1", at=two.index).text == "one"
    assert ledger.get("a/1", at=datetime.now(UTC) + timedelta(days=-1)) is None
    assert ledger.get("a/2") is None and ledger.get("never") is None
    latest = ledger.latest("a/1")
    assert isinstance(latest, scribe.Latest) and latest.version.index == two.index and latest.answer
    assert ledger.latest("a/1", at=two.index).version.index == one.index
    assert ledger.latest("a/2").deleted.kind == "delete" and ledger.latest("never").version is None
    assert ledger.keys("a/", at=latest.as_of) == scribe.Keys(as_of=latest.as_of, keys=("a/1",))
    assert [version.index for version in ledger.history("a/1")] == [two.index, one.index]
    assert [entry.text for entry in ledger.watch("a/1", from_index=two.index, until_now=True)] == ["two"]
    checkpoint = ledger.checkpoint()
    assert isinstance(checkpoint, scribe.Checkpoint) and checkpoint.note.startswith(f"{checkpoint.origin}\n{checkpoint.size}\n")

    word = ledger.unverified
    assert isinstance(word.get("a/1"), scribe.Unverified) and word.get("a/1", at=two.index).text == "one"
    assert dict(word.get("a/1", index=one.index).metadata) == {"who": "ann"}
    assert list(word.keys("a/")) == ["a/1"] and list(word.keys("a/", at=one.index)) == []
    assert [version.index for version in word.history("a/1")] == [two.index, one.index]
    assert next(word.entries(from_index=one.index)).key == "a/1" and next(word.entries()).kind == "system"
    assert [entry.value for entry in word.watch("a/1", from_index=0, until_now=True)] == [b"one", b"two"]

    assert ledger.to_arrow(prefix="a/1", progress=lambda done, total: None)["value"].to_pylist() == ["one", "two"]
    assert scribe.export_parquet(ledger, "a.parquet", prefix="a/", progress=lambda done, total: None) == 4
    assert scribe.export_parquet(ledger, "ground.parquet", prefix="a/", ground=True) == 4
    assert "ground" in ledger.to_arrow(prefix="a/1", ground=True).column_names
    columns = "index leaf_hash key kind time author content_type metadata value key_bytes value_bytes"
    assert set(columns.split()) <= set(pyarrow.parquet.read_schema("a.parquet").names)


def receipts_and_errors(ledger, one, two):
    one.save("one")
    receipt = Path("one.tlog-proof").read_text()
    assert Path("one").read_bytes() == b"one" and receipt == one.receipt
    assert ledger.verify(receipt, key="a/1", value="one").index == one.index
    assert isinstance(scribe.verify_receipt(receipt, VKEY), scribe.Included)
    assert scribe.verify_receipt(receipt.encode(), trust=POLICY, key="a/1", value=b"one").text == "one"
    assert raised(scribe.VerificationFailed, lambda: scribe.verify_receipt(receipt, VKEY, value="two")).step == "value"
    refused = raised(scribe.Refused, lambda: ledger.put("a/1", "x", if_absent=True))
    assert (refused.code, refused.status, refused.current_index) == ("condition_failed", 412, two.index) and refused.detail
    assert raised(scribe.Refused, lambda: scribe.connect(OPEN_URL, vkey=VKEY).get("a/1")).status == 401
    assert isinstance(raised(scribe.InvalidArgument, lambda: scribe.connect(URL)), ValueError)
    assert scribe.OutcomeUnknown("key", scribe.Unreachable("down")).idempotency_key == "key"
    assert issubclass(scribe.UnexpectedAnswer, scribe.ScribeError)


async def with_asyncio():
    async with scribe.connect_async(URL, first_use="async.key", pin="async.pin", deadline=60) as ledger:
        one = await ledger.put("c/1", "one", content_type="text/plain", metadata={"a": "b"}, if_absent=True)
        two = await (await ledger.put("c/1", "two", if_index=one.index, wait="appended")).verify()
        assert (await ledger.delete("c/2", idempotency_key="c2")).deleted
        assert [result.text async for result in ledger.put_many([("c/3", "3")], progress=lambda *_: None)] == ["3"]
        assert (await ledger.get("c/1", index=one.index)).text == (await ledger.get("c/1", at=two.index)).text == "one"
        assert (await ledger.latest("c/1")).version.text == "two" and (await ledger.keys("c/")).keys == ("c/1", "c/3")
        assert [version.index async for version in ledger.history("c/1")] == [two.index, one.index]
        assert [entry.text async for entry in ledger.watch("c/1", from_index=0, until_now=True)] == ["one", "two"]
        assert (await ledger.checkpoint()).size > two.index
        assert (await ledger.verify(one.receipt, key="c/1", value="one")).index == one.index
        word = ledger.unverified
        assert (await word.get("c/1")).text == "two" and [key async for key in word.keys("c/")] == ["c/1", "c/3"]
        assert [version.index async for version in word.history("c/1")] == [two.index, one.index]
        assert [entry.key async for entry in word.entries(one.index)][:1] == ["c/1"]
        assert [entry.text async for entry in word.watch("c/3", until_now=True)] == ["3"]
    other = scribe.connect_async(URL, policy=POLICY)
    assert isinstance(other, scribe.AsyncLedger) and (await other.get("c/3")).text == "3"
    await other.aclose()


def transactions(ledger):
    transaction = ledger.transaction().put("t/1", "1", content_type="a/b", metadata={"n": "1"}, if_absent=True).delete("t/2")
    put, delete = transaction.check("t/3", if_absent=True).commit(idempotency_key="together", wait="published")
    assert (put.text, put.replayed, delete.kind, delete.index) == ("1", False, "delete", put.index + 1)
    assert raised(scribe.Refused, ledger.transaction().put("t/4", "4").check("t/1", if_index=1).commit).operation == 1
    [second] = ledger.put_many([("t/1", "2")], send_ahead=True)
    versions = ledger.versions("t/1")
    assert list(versions.indexes) == [second.index, put.index] and versions.as_of > second.index and versions.answers


def searches(ledger):
    events = [{"user": "ann", "at": f"2026-0{month}-02T09:30:00Z"} for month in (3, 4)] + ["no JSON"]
    march, april, _ = ledger.append("audit/shop", events, metadata={"by": "shop"}, idempotency_key="events")
    again = ledger.append("audit/shop", events, metadata={"by": "shop"}, idempotency_key="events")
    assert (again[0].index, again[0].replayed) == (march.index, True)
    assert [match.index for match in ledger.find("audit/", "user", "ann", all=True)] == [march.index, april.index]
    assert [match.event_time.month for match in ledger.unverified.find("audit/", "user", "ann", all=True)] == [3, 4]
    found = ledger.find("audit/", "user", "ann", all=True, since="2020-01-01", until="2026-04-01", complete=True)
    assert (len(found), found.time_field, found.unreadable, found.erased) == (1, "at", 1, 0) and found.as_of > april.index
    found.save("march.evidence")
    assert Path("march.evidence").read_bytes() == found.evidence
    assert isinstance(found.summary, scribe.SearchSummary) and (found.summary.results, found.summary.unreadable) == (1, 1)
    return march, april


def queries(ledger, march, april):
    results = ledger.query("audit/", "user:ANN", time="at", from_time="2026-03-01", until="2026-04-01")
    [result] = results
    assert isinstance(results, scribe.QueryResults) and isinstance(result, scribe.QueryResult)
    assert (result.index, result.text, result.event_time.month, result.undecided) == (march.index, march.text, 3, None)
    assert (results.summary.results, results.summary.unreadable) == (1, 1) and "undecided" in results.summary.open
    result.save("result")
    assert scribe.verify_receipt(Path("result.tlog-proof").read_text(), INDEXED_VKEY, value=march.value).index == march.index
    counted = ledger.query("audit/shop", "user=ann", count_by="user", progress=lambda done, total: None).count()
    assert isinstance(counted, scribe.QuerySummary) and (counted.results, dict(counted.groups)) == (2, {"ann": 2})
    field = counted.fields[0]
    assert isinstance(field, scribe.FieldCount) and (field.name, field.events) == ("user", 2)
    assert [result.undecided for result in ledger.query("audit/", "user:ann", undecided=True)] == ["unreadable"]
    assert [result.index for result in ledger.query("audit/", since=april.index, at=april.index + 1)] == [april.index]
    [told] = ledger.unverified.query("audit/", "user:ann", appended_since="24h", oldest_first=True, limit=1)
    assert isinstance(told, scribe.UnverifiedQueryResult) and (told.index, told.lost) == (march.index, False)
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always", scribe.QueryWarning)
        assert list(ledger.query("audit/", "usr:ann").count().missing_fields) == ["usr"]
    assert scribe.QueryWarning in [warning.category for warning in warned]
    assert len(raised(scribe.Refused, ledger.query("audit/", "user==ann").count).filter_at) == 2


def erasures(ledger):
    address = ledger.put("p/address", "1 Main Street")
    [hold] = ledger.order_erasure("hold", prefix="p/", reference="C-1").erasures
    assert raised(scribe.Refused, lambda: ledger.erase("p/address")).code == "held"
    assert ledger.order_erasure("end", basis=hold.index).erasures[0].ends == hold.index
    shown = ledger.erase(prefix="p/", dry_run=True)
    assert (shown.values, shown.keys, shown.current, shown.written) == (1, 1, 1, False)
    assert (shown.would_delete, list(shown.first_keys)) == (1, ["p/address"])
    [erasure] = ledger.erase(prefix="p/", below=shown.below, ground="mistake", reference="T-17").erasures
    assert erasure.covers(b"p/address", address.index) and ledger.erasure(erasure.index).reference == "T-17"
    done = ledger.wait_erased(erasure.index, timeout=120)
    gone = raised(scribe.Erased, lambda: ledger.get("p/address", index=address.index))
    assert (gone.erasure.ground, gone.lost) == ("mistake", False)
    assert scribe.verify_erasure(address.receipt, erasure.receipt, INDEXED_VKEY, done=done.receipt).index == address.index
    assert list(ledger.history("p/address"))[-1].erasure.index == erasure.index
    skipped = []
    assert [entry.kind for entry in ledger.watch("p/", from_index=0, until_now=True, on_erased=skipped.append)] == ["delete"]
    assert [erased.entry.index for erased in skipped] == [address.index]
    assert ledger.unverified.erasure_status(erasure.index)["state"] == "done"
    assert [entry["index"] for entry in ledger.unverified.erasures(action="hold")] == [hold.index]
    assert issubclass(scribe.NeedsNewerVersion, scribe.VerificationFailed)


async def indexed_with_asyncio():
    async with scribe.connect_async(INDEXED_URL, vkey=INDEXED_VKEY, deadline=60) as ledger:
        word = ledger.unverified
        assert [entry.text for entry in await ledger.transaction().put("u/1", "1").commit()] == ["1"]
        [event] = await ledger.append("audit/other", [{"user": "bo"}])
        assert list((await ledger.versions("audit/other")).indexes) == [event.index]
        assert [match.index for match in await ledger.find("audit/", "user", "bo", complete=True)] == [event.index]
        assert [match.index async for match in word.find("audit/", "user", "bo")] == [event.index]
        assert [result.index async for result in ledger.query("audit/", "user:bo")] == [event.index]
        assert (await word.query("audit/", "user:bo").count()).results == 1
        results = ledger.query("audit/")
        assert isinstance(results, scribe.AsyncQueryResults) and (await anext(results)).index == event.index
        await results.aclose()
        [erasure] = (await ledger.erase("audit/other", index=event.index)).erasures
        assert (await ledger.wait_erased(erasure.index)).action == "done"
        assert (await ledger.erasure(erasure.index)).covers(b"audit/other", event.index)
        assert (await word.erasure_status(erasure.index))["state"] == "done"
        [rule] = (await ledger.order_erasure("retain", prefix="u/", age_ms=86_400_000)).erasures
        assert [entry["action"] async for entry in word.erasures(rule.index)] == ["retain"]


def json_and_outcomes(ledger):
    order = ledger.put("j/1", {"eur": 40})
    assert (order.content_type, json.loads(order.text)) == ("application/json", {"eur": 40})
    ledger.transaction().put("j/10", [1]).commit()
    assert [entry.index for entry in ledger.watch(key="j/1", from_index=0, until_now=True)] == [order.index]
    refused = raised(scribe.Refused, lambda: ledger.put("j/1", "x", if_absent=True))
    assert (refused.outcome, refused.retryable) == ("not_written", False)
    raised(scribe.InvalidArgument, lambda: ledger.put(42, "x"))


def signed_results(ledger):
    ledger.unverified.download_signed_result("ann.evidence", "audit/shop", "user:ann", time="at", from_time="2026-03-01")
    assert "user:ann" in Path("ann.evidence").read_text()
    assert len(ledger.find("audit/", "user", "ann", all=True, from_time="2026-04-01")) == 1
    counted = ledger.query("audit/shop", "user:ann", from_index=0).count()
    assert (counted.results, counted.early, counted.ahead) == (2, 0, 0)


def forgetting(ledger):
    for key in ("mail/1", "mail/2", "mail/3", "people/1/name"):
        ledger.put(key, "personal")
    ledger.append("visits/web", [{"user": "u-1"}, {"user": "u-2"}])
    plan = ledger.plan_forget("T-1", keys=["mail/1"], prefixes=["people/1/"], searches=[("visits/", "user=u-1")])
    gone = ledger.forget(plan, timeout=120)
    assert (plan.values, gone.values, list(gone.held), gone.other_places) == (3, 3, [], False) and "T-1" in gone.file
    assert ledger.order_status("T-1").state == "done"
    # The guard makes each order wait for a confirmation, which its own author may not give before a day has passed.
    ledger.order_erasure("guard", age_ms=86_400_000)
    assert raised(scribe.NotForgotten, lambda: ledger.forget("T-2", keys=["mail/2"])).reason == "waiting"
    status = ledger.order_status("T-2")
    raised(scribe.Refused, lambda: ledger.confirm_order("T-2", status.tree_size))
    assert (status.state, ledger.cancel_order("T-2", status.tree_size).state) == ("requested", "cancelled")


async def forgetting_with_asyncio():
    async with scribe.connect_async(INDEXED_URL, vkey=INDEXED_VKEY, deadline=60) as ledger:
        watch = ledger.watch(key="mail/3")
        await watch.ready()
        assert (await ledger.put("mail/3", "new")).index == (await watch.asend(None)).index
        [thrown] = await asyncio.gather(watch.athrow(LookupError()), return_exceptions=True)
        assert isinstance(thrown, LookupError)
        await watch.aclose()
        await ledger.unverified.download_signed_result("visits.evidence", "visits/", "user=u-2")
        plan = await ledger.plan_forget("T-3", keys=["mail/3"])
        [waiting] = await asyncio.gather(ledger.forget(plan), return_exceptions=True)
        status = await ledger.order_status("T-3")
        [early] = await asyncio.gather(ledger.confirm_order("T-3", status.tree_size), return_exceptions=True)
        assert isinstance(waiting, scribe.NotForgotten) and isinstance(early, scribe.Refused)
        assert (await ledger.cancel_order("T-3", status.tree_size)).state == "cancelled"


def audit_log(ledger):
    [first] = ledger.append("log/app", [{"n": 1}], metadata={"by": "app"}, idempotency_key="single")
    [again] = ledger.append("log/app", [{"n": 1}], metadata={"by": "app"}, idempotency_key="single")
    assert (first.key, first.json(), again.index, again.replayed) == ("log/app", {"n": 1}, first.index, True)
    [second] = ledger.append("log/app", [{"day": date(2026, 3, 1), "eur": Decimal("1.10")}])
    assert ledger.unverified.get("log/app").json() == {"day": "2026-03-01", "eur": "1.10"}
    assert [event.key for event in ledger.append("/log", ["rooted"])] == ["/log"]
    page = ledger.query("log/", appended_since="18mo", oldest_first=True, limit=1)
    assert [result.json() for result in page] == [{"n": 1}]
    rest = ledger.query("log/", appended_since="18mo", oldest_first=True, cursor=page.cursor)
    assert [result.index for result in rest] == [second.index] and rest.cursor is None


async def audit_log_with_asyncio():
    async with scribe.connect_async(URL, vkey=VKEY, deadline=60) as ledger:
        [event] = await ledger.append("log/app", [{"n": 3}])
        page = ledger.query("log/", limit=1)
        assert [(result.index, result.json()) async for result in page] == [(event.index, {"n": 3})]
        assert len([result async for result in ledger.query("log/", cursor=page.cursor)]) == 2


with scribe.connect(URL, vkey=VKEY, pin="pin", deadline=60) as client:
    assert isinstance(client, scribe.Ledger)
    versions = writes(client)
    reads(client, *versions)
    receipts_and_errors(client, *versions)
assert Path("pin").read_text().startswith(VKEY.split("+")[0])
memory = Memory()
for trust in ({"policy": POLICY, "pin": "pin"}, {"first_use": "ledger.key"}, {"first_use": memory}):
    client = scribe.connect(URL, URL, **trust)
    assert client.get("a/1").text == "two"
    client.close()
assert Path("ledger.key").read_text().strip() == memory.text.strip() == VKEY
asyncio.run(with_asyncio())
with scribe.connect(OPEN_URL, vkey=VKEY, token=os.environ["LEDGER_TOKEN"], deadline=60) as client:
    transactions(client)
with scribe.connect(INDEXED_URL, vkey=INDEXED_VKEY, deadline=60) as client:
    queries(client, *searches(client))
    erasures(client)
asyncio.run(indexed_with_asyncio())
Path("token").write_text(os.environ["LEDGER_TOKEN"])
with scribe.connect(OPEN_URL, vkey="ledger.key", token_file="token", principal="program", deadline=60) as client:
    json_and_outcomes(client)
    audit_log(client)
asyncio.run(audit_log_with_asyncio())
with scribe.connect(INDEXED_URL, vkey=INDEXED_VKEY, deadline=60) as client:
    signed_results(client)
    forgetting(client)
asyncio.run(forgetting_with_asyncio())
