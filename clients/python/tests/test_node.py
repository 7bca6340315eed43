"""Against a real node, with both clients."""

from __future__ import annotations

import json
import re
import subprocess
import urllib.request
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

import scribe_ledger as scribe
from conftest import Node


def test_put_and_get(ledger: Any) -> None:
    """[WRITE-1] [READ-1] a write is returned verified, and read again with all that belongs to it"""
    put = ledger.put("invoice/42", "100 EUR", content_type="text/plain", metadata={"clerk": "Zoë", "page": ""})
    found = ledger.get("invoice/42")
    assert found == put and len({found, put}) == 1
    assert (found.key, found.text, found.content_type) == ("invoice/42", "100 EUR", "text/plain")
    assert found.metadata == {"clerk": "Zoë", "page": ""}
    assert abs((datetime.now(UTC) - found.time).total_seconds()) < 60
    assert found.index < found.tree_size and found.receipt.startswith("c2sp.org/tlog-proof@v1\n")


def test_nothing_found(ledger: Any) -> None:
    """[READ-1] [READ-2] a key without a version, and a deleted key, give None"""
    assert ledger.get("never") is None
    assert list(ledger.history("never")) == []
    first = ledger.put("gone", "1")
    assert ledger.delete("gone").deleted
    assert ledger.get("gone") is None and ledger.unverified.get("gone") is None
    assert ledger.get("gone", index=first.index).text == "1"


def test_wrong_url_is_not_an_absent_key(node: Node, connect: Any) -> None:
    """[READ-2] a status 404 that is not about the key is an error"""
    with pytest.raises(scribe.Refused) as refused:
        connect(node.url + "/elsewhere", vkey=node.vkey).get("a")
    assert (refused.value.status, refused.value.code) == (404, "no_such_path")


def test_the_past(ledger: Any) -> None:
    """[READ-1] older versions are read by index, tree size and time"""
    old, new = ledger.put("past", "old"), ledger.put("past", "new")
    assert ledger.get("past", index=old.index).text == "old"
    assert ledger.get("past", at=new.index).text == "old"
    assert ledger.get("past", at=new.time).text == "new"
    with pytest.raises(scribe.InvalidArgument):
        ledger.get("past", at=datetime(2026, 1, 1))


def test_latest(ledger: Any) -> None:
    """[READ-9] latest, deleted and absent are proved, as of a number of entries"""
    old, new = ledger.put("state", "old"), ledger.put("state", "new")
    found = ledger.latest("state")
    assert (found.version, found.deleted) == (new, None) and found.as_of > new.index
    assert ledger.latest("state", at=new.index).version == old
    gone = ledger.delete("state")
    found = ledger.latest("state")
    assert found.version is None and found.deleted.index == gone.index
    absent = ledger.latest("stat")
    assert (absent.version, absent.deleted) == (None, None)


def test_keys(ledger: Any) -> None:
    """[READ-10] a list of keys is proved complete, over several pages, as of one size"""
    wanted = [f"many/{n:04}" for n in range(1_100)]
    assert all(not isinstance(result, Exception) for result in ledger.put_many((key, "x") for key in wanted))
    ledger.delete("many/0007")
    found = ledger.keys("many/")
    assert list(found.keys) == [key for key in wanted if key != "many/0007"]
    assert "many/0007" in ledger.keys("many/", at=found.as_of - 1).keys
    assert ledger.keys("nothing").keys == ()


def test_history(ledger: Any) -> None:
    """[READ-3] the history has all versions, newest first, each proved"""
    wrote = [ledger.put("aged", str(n), wait="appended").index for n in range(3)]
    wrote.append(ledger.delete("aged").index)
    found = list(ledger.history("aged"))
    assert [version.index for version in found] == wrote[::-1]
    assert [version.kind for version in found] == ["delete", "put", "put", "put"]
    assert all(scribe.verify_receipt(version.receipt, ledger_key(ledger), key="aged") == version for version in found)
    assert [version.index for version in ledger.unverified.history("aged")] == wrote[::-1]


def ledger_key(ledger: Any) -> str:
    return str(ledger._core._trust.text)


KEYS = [".", "..", "a/b//c/", "/", "%2F", "a b+c?d#e&f=g", "%", "ключ", "\u202e", "a/../b", "~", b"\xff\0\x80", "x" * 1024]


@pytest.mark.parametrize("key", KEYS, ids=range(len(KEYS)))
def test_every_key(ledger: Any, key: str | bytes) -> None:
    """[READ-7] every key can be used, as text and as bytes"""
    assert ledger.put(key, "v").text == "v"
    found = ledger.get(key)
    assert found.key_bytes == (key.encode() if isinstance(key, str) else key)
    assert ledger.get(found.key) == found
    assert [version.index for version in ledger.history(key)] == [found.index]
    assert found.key in ledger.unverified.keys(key)


@pytest.mark.parametrize(
    "value", [b"", b"\xff\xfe\0", "é\n".encode(), b"x" * 8 * 2**20], ids=["none", "bytes", "text", "8 MiB"]
)
def test_every_value(ledger: Any, value: bytes) -> None:
    """[READ-1] [READ-4] values are returned byte for byte, also those that watches leave out"""
    put = ledger.put("value", value)
    assert ledger.get("value").value == value
    assert next(ledger.watch("value", from_index=put.index)).value == value


def test_conditions(ledger: Any) -> None:
    """[WRITE-3] a condition that fails is refused with the current index, and one that holds is in the ledger"""
    first = ledger.put("only", "1", if_absent=True)
    with pytest.raises(scribe.Refused) as refused:
        ledger.put("only", "2", if_absent=True)
    assert (refused.value.code, refused.value.current_index) == ("condition_failed", first.index)
    second = ledger.put("only", "2", if_index=first.index)
    assert second.previous == first.index
    with pytest.raises(scribe.Refused):
        ledger.delete("only", if_index=first.index)
    assert ledger.delete("only", if_index=second.index).previous == second.index


def test_idempotency_key(ledger: Any) -> None:
    """[WRITE-2] the same write under the same key is appended once"""
    first = ledger.put("once", "1", idempotency_key="order 7".replace(" ", "-"))
    assert ledger.put("once", "1", idempotency_key="order-7").index == first.index
    with pytest.raises(scribe.Refused) as refused:
        ledger.put("once", "2", idempotency_key="order-7")
    assert refused.value.code == "idempotency_mismatch"


def test_appended(ledger: Any) -> None:
    """[WRITE-1] an appended write can be verified later"""
    appended = ledger.put("fast", "1", wait="appended")
    assert appended.verify() == ledger.get("fast")


def test_archived(tmp_path: Path, ledger: Any) -> None:
    """[WRITE-5] a write waits for the archive, and is refused without one"""
    with pytest.raises(scribe.Refused) as refused:
        ledger.put("nowhere", "1", wait="archived")
    assert refused.value.code == "not_supported" and ledger.get("nowhere") is None
    (tmp_path / "archive").mkdir()
    node = Node(tmp_path, "--archive", f"file://{tmp_path}/archive", "--archive-pack=false")
    try:
        with scribe.connect(node.url, vkey=node.vkey) as archived:
            archived.put("kept", "1", wait="archived")
            assert b"kept" in b"".join(file.read_bytes() for file in tmp_path.glob("archive/log/*/*"))
    finally:
        node.stop()


def test_save(ledger: Any, tmp_path: Path, node: Node) -> None:
    """[READ-6] `scribe verify` takes the saved files"""
    ledger.put("paper", "signed").save(tmp_path / "paper")
    binary = node.args[0]  # type: ignore[index]
    command = [binary, "verify", "paper.tlog-proof", "--value", "paper", "--vkey", node.vkey]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0 and "valid" in done.stdout, done


def test_verify(ledger: Any) -> None:
    """[PROOF-1] a receipt from elsewhere is verified; one for another key or value is refused"""
    put = ledger.put("proved", "1")
    assert ledger.verify(put.receipt, key="proved", value="1") == put
    assert ledger.verify(put.receipt.encode()).index == put.index
    for options, step in (({"key": "other"}, "key"), ({"value": "2"}, "value")):
        with pytest.raises(scribe.VerificationFailed) as failed:
            ledger.verify(put.receipt, **options)
        assert failed.value.step == step and failed.value.evidence == (put.receipt,)
    deleted = ledger.delete("proved")
    assert ledger.verify(deleted.receipt) == scribe.verify_receipt(deleted.receipt, ledger_key(ledger))
    forged = put.receipt.replace(f"\n\n{put.origin}\n", "\n\nexample.com/other\n")  # its signature is still one of the key
    unsigned = forged.partition("\n\u2014")[0] + "\n\u2014 example.com/other AAAAAAAA\n"
    for receipt, value, step in ((deleted.receipt, "", "value"), (forged, "1", "signature"), (unsigned, "1", "origin")):
        with pytest.raises(scribe.VerificationFailed) as failed:
            ledger.verify(receipt, value=value)
        assert failed.value.step == step


def test_put_many(ledger: Any) -> None:
    """[WRITE-4] many writes are sent in parts, and their results come in order; a refused one does not end the others"""
    writes: list[Any] = [(f"many/{n}", f"{n}" * (n % 7)) for n in range(2_345)]
    writes[7] = ("", "an empty key")
    writes[8] = scribe.Write("many/big", b"\xff" * 2 * 2**20, content_type="image/png", metadata={"a": " b "})
    writes[9] = scribe.Write("many/1", delete=True)
    writes[10], writes[11] = "ab", None  # neither key and value, nor the end
    told: list[tuple[int, int | None]] = []
    results = list(ledger.put_many(writes, progress=lambda done, total: told.append((done, total))))
    assert all(isinstance(results[n], scribe.InvalidArgument) for n in (7, 10, 11)) and ledger.get("a") is None
    assert (results[8].content_type, results[8].metadata, len(results[8].value)) == ("image/png", {"a": " b "}, 2 * 2**20)
    assert results[9].deleted
    put = [result for n, result in enumerate(results) if n not in (7, 10, 11)]
    assert [found.index for found in put] == sorted(found.index for found in put)
    assert all(results[n].text == writes[n][1] for n in range(12, len(writes)))
    assert told[-1] == (2_345, 2_345) and len(told) == 2_345
    assert list(ledger.put_many(iter([]))) == []


def test_put_many_refused_by_the_node(ledger: Any) -> None:
    """[WRITE-4] what the node refuses is a result, too"""
    writes = [scribe.Write("same", "1", idempotency_key="k"), scribe.Write("same", "2", idempotency_key="k"), ("next", "3")]
    first, second, third = ledger.put_many(writes)
    assert (first.text, second.code, third.text) == ("1", "idempotency_mismatch", "3")


def test_put_many_too_large(ledger: Any) -> None:
    """[WRITE-4] a value that is too large for this ledger, or for any, does not end the others"""
    # As escaped text, the line of the second would be too long for any node.
    first, second, third, fourth = ledger.put_many([("a", "1"), ("b", bytes(9 * 2**20)), ("c", bytes(2**25 + 1)), ("d", "4")])
    assert (first.text, second.code, type(third), fourth.text) == ("1", "value_too_large", scribe.InvalidArgument, "4")


def test_watch(ledger: Any) -> None:
    """[READ-4] a watch yields past entries and new ones in order, with deletes, without the ledger's own"""
    list(ledger.put_many([(f"seen/{n}", str(n)) for n in range(1_500)]))
    watch = ledger.watch("seen/", from_index=0)
    assert [next(watch).text for _ in range(1_500)] == [str(n) for n in range(1_500)]
    wrote = [ledger.put("seen/new", "a"), ledger.put("unseen", "b"), ledger.delete("seen/new")]
    assert [next(watch), next(watch)] == [wrote[0], wrote[2]]
    watch.close()
    everything = ledger.watch(from_index=0)
    assert next(everything).kind == "put"
    everything.close()


def test_watch_until_now(ledger: Any) -> None:
    """[READ-8] a watch until now ends at the tree size of its beginning, also if no entry matches"""
    wrote = [ledger.put("then/1", "a"), ledger.put("then/2", "b")]
    ledger.put("other", "c")
    found = []
    for entry in ledger.watch("then/", until_now=True):
        found.append(entry)
        ledger.put("then/later", "d")
    assert found == wrote
    assert list(ledger.watch("never/", until_now=True)) == []
    assert [entry.key for entry in ledger.unverified.watch(from_index=wrote[1].index, until_now=True)][:2] == [
        "then/2",
        "other",
    ]
    assert list(ledger.watch(from_index=ledger.checkpoint().size, until_now=True)) == []


def test_unverified(ledger: Any) -> None:
    """[READ-5] what is the node's word alone"""
    ledger.put("word/a", "1", metadata={"b": "c"})
    put = ledger.put("word/b", b"\xff")
    assert list(ledger.unverified.keys("word/")) == ["word/a", "word/b"]
    found = ledger.unverified.get("word/a")
    assert (found.text, found.metadata) == ("1", {"b": "c"})
    entries = list(ledger.unverified.entries())
    assert [entry.index for entry in entries] == list(range(len(entries)))
    assert entries[0].kind == "system" and entries[put.index].value == b"\xff"
    watch = ledger.unverified.watch("word/", from_index=put.index)
    assert next(watch).value == b"\xff"
    watch.close()


def test_remembered_checkpoint(node: Node, connect: Any, tmp_path: Path) -> None:
    """[TRUST-5] [PROOF-4] the largest checkpoint is kept, and the next program compares with it"""
    pin = tmp_path / "ledger.checkpoint"
    first = connect(node.url, vkey=node.vkey, pin=pin)
    put = first.put("pinned", "1")
    note = pin.read_text()
    assert int(note.splitlines()[1]) == put.tree_size
    assert [path.name for path in tmp_path.iterdir()] == ["ledger.checkpoint"]
    again = connect(node.url, vkey=node.vkey, pin=pin)
    again.verify(put.receipt)
    newer = again.put("pinned", "2")
    assert int(pin.read_text().splitlines()[1]) == newer.tree_size
    again.verify(put.receipt)  # of a smaller tree
    assert int(pin.read_text().splitlines()[1]) == newer.tree_size


def test_first_use(node: Node, connect: Any, tmp_path: Path) -> None:
    """[TRUST-2] the first key is stored, and another one is refused from then on"""
    file = tmp_path / "ledger.key"
    connect(node.url, first_use=file)
    assert file.read_text() == node.vkey + "\n"
    connect(node.url, first_use=file).put("trusted", "1")
    file.write_text("example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c\n")
    with pytest.raises(scribe.VerificationFailed) as failed:
        connect(node.url, first_use=file).get("trusted")
    assert failed.value.step == "origin"


def test_policy(node: Node, connect: Any) -> None:
    """[TRUST-1] a policy can demand cosignatures"""
    with urllib.request.urlopen(node.url + "/v1/ledger") as answer:
        policy = json.load(answer)["policy"]
    assert connect(node.url, policy=policy).put("policy", "1").text == "1"
    nobody = policy.replace("group node-majority 1 node-1", "").replace("quorum node-majority", "quorum node-1")
    other = "witness node-1 example.com/ledger/node/1+44662db4+BNYvAWoe/R5P33k+tCzYRHHhup8M8E0Sh7XMcfYWKHy4"
    with pytest.raises(scribe.VerificationFailed) as failed:
        connect(node.url, policy=re.sub("witness .*", other, nobody)).get("policy")
    assert failed.value.step == "signature"


def test_tokens_and_fingerprints(connect: Any, tmp_path: Path) -> None:
    """[TRUST-4] the line of `scribe access add` is an address; another CA's certificate, and no token, are refused"""
    node = Node(tmp_path, "--http-tls-cert", "auto")
    try:
        command = [node.args[0], "access", "add", "shop", "--read-all", "--write-all", "--url"]  # type: ignore[index]
        done = subprocess.run([*command, "--key-dir", "keys"], cwd=tmp_path, capture_output=True, text=True)
        address = done.stdout.strip()
        assert address.startswith("https://scribe_") and "#ca=" in address, done
        ledger = connect(address, vkey=node.vkey)
        assert ledger.put("secret", "1").author.startswith("p")
        assert "scribe_" not in repr(ledger) + repr(ledger._core.addresses)
        wrong = address[:-4] + ("0000" if address[-4:] != "0000" else "1111")
        with pytest.raises(scribe.Unreachable, match="certificate"):
            connect(wrong, vkey=node.vkey).get("secret")
        without = address.replace(address[8:53] + "@", "")
        with pytest.raises(scribe.Refused) as refused:
            connect(without, vkey=node.vkey).get("secret")
        assert refused.value.code == "unauthorized"
        with pytest.raises(scribe.Unreachable, match="certificate"):
            connect(without.partition("/#")[0], vkey=node.vkey).get("secret")
    finally:
        node.stop()


def test_token_that_may_only_write(tmp_path: Path) -> None:
    """[WRITE-6] an author verifies its writes, and a key may repeat in a transaction"""
    node = Node(tmp_path)
    try:
        command = [node.args[0], "access", "add", "sensor", "--write", "a/", "--url", "--key-dir", "keys"]
        address = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout.strip()
        ledger = scribe.connect(address, vkey=node.vkey)
        written = [ledger.put("a/1", "x"), ledger.delete("a/1"), *ledger.put_many([scribe.Write("a/2", "x")])]
        written += ledger.transaction().put("a/3", "1").put("a/3", "2").commit()
        assert [entry.author for entry in written] == ["p3"] * 5
    finally:
        node.stop()


def test_metadata_is_never_changed_into_other_text(ledger: Any) -> None:
    for metadata in {"user": None}, {"user": b"ann"}, {"userId": "5", "userid": "6"}:
        with pytest.raises(scribe.InvalidArgument):
            ledger.put("meta/a", "1", metadata=metadata)
    assert ledger.get("meta/a") is None
    assert ledger.put("meta/a", "1", metadata={"userId": 5}).metadata == {"userid": "5"}
