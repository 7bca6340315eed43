"""The client without input and output.

Each call is a generator. It yields steps (send this, wait so long) and is sent their results. `blocking.py` and
`asynchronous.py` carry the steps out; everything that is decided is decided here.
"""

from __future__ import annotations

import json
import math
import os
import random
import re
import time
from base64 import urlsafe_b64encode
from collections.abc import Callable, Sequence
from dataclasses import replace as with_fields
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, TypeVar
from urllib.parse import quote

from . import many
from .accepted import AcceptedCheckpoints
from .address import Address
from .along import Along, along, split_value
from .answer import ANSWER_MAX, HISTORY, LATEST, LIST, Found, Question, verify_answer
from .answers import (
    Events,
    Failure,
    Json,
    Verdict,
    accepted,
    is_missing,
    json_bytes,
    json_object,
    judge,
    load,
    load_lines,
    member,
    not_missing,
    problem,
    refusal,
    to_json,
    unverified,
)
from .credential import TokenFile, checked_principal, checked_token
from .entries import (
    Checkpoint,
    Included,
    IncludedValue,
    Key,
    Keys,
    Latest,
    Unverified,
    Value,
    Versions,
    check_receipt,
    erased,
    included,
    included_value,
    key_bytes,
    prefix_bytes,
)
from .erasure import Erasure, erasure_of
from .errors import (
    Erased,
    InvalidArgument,
    NeedsNewerVersion,
    OutcomeUnknown,
    Refused,
    ScribeError,
    UnexpectedAnswer,
    Unreachable,
    VerificationFailed,
    visible,
)
from .files import FileStore, Pin, Store, read_vkey
from .leaves import BUNDLE_MAX, WIDTH, bundle_path, verify_bundle
from .notes import Note, check
from .sent import Sent
from .steps import Answer, Call, Emit, Pause, Read, Run, Send, Steps
from .trust import Trust
from .verify import RECEIPT_MAX, Proof, Verifier, check_consistency, parse_leaf, verify
from .watching import WatchState

T = TypeVar("T")
At = int | datetime
OnErased = Callable[[Erased], object]

PAGE = 1_000
HELD_MAX = 1024 * 1024  # bytes of a watch whose entries wait for one request for receipts
ATTEMPT_TIMEOUT = 12.0


def backoff(failures: int) -> float:
    """The pause after this many failures, without its random part."""
    return 0.1 * 2.0 ** min(failures - 1, 2)


class Core:
    """What both clients share: nodes, trust, the remembered checkpoint, and every decision."""

    def __init__(
        self,
        addresses: Sequence[str | Sequence[str]],
        vkey: str | os.PathLike[str] | None,
        policy: str | None,
        first_use: Any,
        pin: Any,
        deadline: float,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        principal: str | None = None,
    ) -> None:
        given = [trust for trust in (vkey, policy, first_use) if trust is not None]
        if len(given) != 1:
            raise InvalidArgument(
                "say whom you trust: pass vkey (the line `public key` that `scribe serve` prints, or the output of "
                "`scribe checkpoint --print vkey`), policy, or first_use=FILE, which takes the key that the node shows "
                f"and insists on it from then on; found {len(given)} of the three"
            )
        texts: list[Any] = [text for each in addresses for text in (each if isinstance(each, list | tuple) else [each])]
        if not texts:
            raise InvalidArgument("pass the address of at least one node, such as http://127.0.0.1:8001")
        self.addresses = [Address.parse(text) for text in texts]
        self.token = next((address.token for address in self.addresses if address.token), None)
        if token is not None and token_file is not None:
            raise InvalidArgument("pass token or token_file, found both")
        if token is not None:
            self.token = checked_token(token)
        self._token_file = None if token_file is None else TokenFile(token_file)
        if self._token_file:
            self.token = None
        self.principal = None if principal is None else checked_principal(principal)
        for address in self.addresses:
            if (self.token or self._token_file) and not address.keeps_secrets():
                raise InvalidArgument(f"a token goes to another machine over https only, found {visible(address.url)}")
        self.deadline = deadline
        self._current = 0
        self._generations = [0] * len(self.addresses)
        self._first_use = _store(first_use)
        self._trust = None if first_use is not None else Trust(policy if vkey is None else read_vkey(vkey))  # type: ignore[arg-type]
        if vkey is not None and self._trust and not self._trust.is_key:
            raise InvalidArgument("vkey is one verifier key; pass a policy as policy=")
        self.wants_witnesses = self._trust is not None and self._trust.has_outside_witness()
        self._pin = Pin(_store(pin))
        self._accepted = AcceptedCheckpoints(self._pin)
        self._archived = ""  # the entries that the archive holds, as the last response says
        self._acknowledged = 0  # the size up to the newest write that returned without a proof
        self._bundle: tuple[int, list[bytes]] = (0, [])  # the leaves that were verified last, and where they begin
        self._erasure: Erasure | None = None  # verified last: one erasure covers many entries

    def known(self) -> int:
        """How many entries the ledger has at least. Nothing older is "latest", "now" or a new write."""
        pinned = self._pin.note
        return max(pinned.size if pinned else 0, self._acknowledged)

    def _ask_proof(self) -> dict[str, str]:
        """The header that asks for receipts, and for the consistency proof from the remembered checkpoint."""
        pinned = self._pin.note
        return {"scribe-prove": str(pinned.size if pinned else 0)}

    # Sending

    def send(self, call: Call | Callable[[], Call], read: Callable[[Answer], T], key: str | None = None) -> Steps[T]:
        """Sends a call until it succeeds, is refused, or the deadline has passed. A write has an idempotency `key`."""
        end, late = time.monotonic() + self.deadline, self.deadline > 0
        asked = rounds = 0
        unknown, appended, nodes = False, None, len(self.addresses)
        doubters: set[int] = set()
        file, token, may_renew = self._token_file, "", True
        while True:
            if file and file.is_due():
                yield Run(file.read_again)
            server = self._current
            request = call if isinstance(call, Call) else call()
            if file:
                token = file.token
                request = with_fields(request, headers={**request.headers, "authorization": f"Bearer {token}"})
            timeout = ATTEMPT_TIMEOUT + len(request.body or b"") / 2**20
            reply = yield Send(server, request, timeout, self._generations[server])
            try:
                answer = accepted(reply, request, nodes == 1)
                self._archived = answer.headers.get("scribe-archived", "")[:20]
                return read(answer)
            except Failure as found:
                failure = found
            except UnexpectedAnswer as error:
                failure = Failure(error, Verdict(False, False, "unknown"))
            if file and may_renew and self._may_be_renewed(failure.error):
                yield Run(file.read_again)
                if file.token != token:
                    may_renew = False
                    continue
            verdict = failure.verdict
            if verdict.elsewhere:
                self._leave(server)
            unknown |= verdict.effect == "unknown"
            if verdict.effect == "appended":
                appended = failure.error
            if isinstance(failure.error, Refused) and failure.error.code in request.doubted:
                is_first = server not in doubters
                doubters.add(server)
                if is_first and len(doubters) < nodes and self.deadline > 0:
                    self._leave(server)
                    continue
                if failure.error.code == "future" and len(doubters) < nodes:
                    behind = Unreachable(
                        f"one node is behind what this client has verified, and no other answers: {failure.error}"
                    )
                    behind._may_pass = True
                    raise behind
            if verdict.retryable and verdict.elsewhere and asked + 1 < nodes:
                asked += 1
                if time.monotonic() < end:
                    continue
                if failure.timed_out and late:  # one other node is still asked
                    late = False
                    continue
            elif verdict.retryable:
                asked, rounds = 0, rounds + 1
                # Up to a quarter longer, so that clients refused together do not return together.
                pause = max(backoff(rounds) * random.uniform(1, 1.25), failure.after)
                if time.monotonic() + pause <= end:
                    yield Pause(pause)
                    continue
            if key is not None and appended:
                raise appended
            if key is not None and unknown and not verdict.for_good:
                raise OutcomeUnknown(key, failure.error)
            failure.error._may_pass = verdict.retryable
            raise failure.error

    def _may_be_renewed(self, error: ScribeError) -> bool:
        """Whether a node has refused a token that the file may have replaced."""
        return self._token_file is not None and isinstance(error, Refused) and error.code == "unauthorized"

    def _leave(self, server: int) -> None:
        """Moves on to the next node. Of several requests that failed here, the first does.

        Later requests open new connections: behind a balancer, the same address then leads to another node.
        """
        self._generations[server] += 1
        if self._current == server:
            self._current = (server + 1) % len(self.addresses)

    def _for_key(
        self, method: str, key: bytes, suffix: str = "", query: Json | None = None, in_base64: bool = False, **more: Any
    ) -> Call:
        query = dict(query or {})
        name = quote(key, safe="")
        # URLs and proxies remove these segments, even percent-encoded, and the request would reach another key.
        if in_base64 or not {b"", b".", b".."}.isdisjoint(key.replace(b"\\", b"/").split(b"/")):
            name = urlsafe_b64encode(key).rstrip(b"=").decode()
            query["key_encoding"] = "base64url"
        return get(f"/v1/keys/{name}{suffix}", query, method=method, **more)

    # Trust

    def trust(self) -> Steps[Trust]:
        if self._trust is None:
            assert self._first_use
            text = yield Run(self._first_use.load)
            if text is None:
                text = yield from self.send(get("/v1/ledger"), _first_key)
                yield Run(partial(self._first_use.store, text + "\n"))
            self._trust = Trust(text)
        pinned = self._pin.note
        if pinned and pinned.origin not in [log.name for log in self._trust.logs]:
            raise InvalidArgument(f"the remembered checkpoint is of {visible(pinned.origin)}, which is not trusted")
        return self._trust

    def accept(self, note: Note, known: int, came: Along | None = None) -> Steps[None]:
        """Compares a verified checkpoint with the remembered one, and remembers the larger.

        `known` is the result of `known()` before the request that the checkpoint came with.
        """
        yield from self._accepted.accept(note, known, partial(self._compare_and_pin, note, came))
        if self._archived.isdecimal() and (archived := self._pin.next_archived(int(self._archived))):
            yield Run(partial(self._pin.store_archived, archived))

    def _compare_and_pin(self, note: Note, came: Along | None) -> Steps[None]:
        while True:
            pinned = self._pin.note
            if pinned:
                yield from self._compare(pinned, note, came)
                if note.size > pinned.size:
                    (yield from self.trust()).expect_successor(pinned, note)
            replace = partial(self._pin.replace, pinned, note)
            if (pinned and note.size <= pinned.size) or ((yield Run(replace)) if self._pin.is_stored else replace()):
                return

    def _compare(self, pinned: Note, note: Note, came: Along | None = None) -> Steps[None]:
        old, new = sorted((pinned, note), key=lambda found: found.size)
        hashes: list[str] = []
        try:
            check(old.origin == new.origin, "the checkpoints are of different ledgers")
            # Another call may have moved the remembered checkpoint since the request.
            if 0 < old.size < new.size and came and came.sizes == (old.size, new.size):
                hashes = came.hashes
            elif 0 < old.size < new.size:
                call = get("/v1/proofs/consistency", {"old": old.size, "new": new.size}, doubted=(*Call.doubted, "future"))
                hashes = yield from self.send(call, lambda answer: member(json_object(answer), "hashes", list))
            proof = [bytes.fromhex(str(found)) for found in hashes]
            check_consistency(old.size, old.root, new.size, new.root, proof)
        except (ValueError, Refused) as error:
            # A ledger that was restored from an older copy refuses: it does not reach the remembered size.
            if isinstance(error, Refused) and error.code not in ("future", "invalid_argument"):
                raise
            text = f"the checkpoint does not continue the remembered one, the ledger may have forked: {visible(error)}"
            if (size := (yield from self.trust()).loss_since(pinned, note)) is not None:
                text = (
                    f"the ledger was recovered at {size} entries, and you saw {pinned.size}; hint: keep a copy of the pin "
                    "file, replace it with the file `.archived` beside it (without one, remove it), and resend later writes"
                )
            raise VerificationFailed("consistency", text, pinned.text, note.text) from None

    def checkpoint(self) -> Steps[Checkpoint]:
        note = yield from self.read_checkpoint()
        return Checkpoint(note.origin, note.size, note.root.hex(), note.text)

    def read_checkpoint(self) -> Steps[Note]:
        trust = yield from self.trust()

        def read(answer: Answer) -> Note:
            try:
                return trust.read(answer.body.decode())
            except ValueError as error:
                raise UnexpectedAnswer(f"the checkpoint is malformed: {visible(error)}") from None

        known = self.known()
        note = yield from self.send(get("/checkpoint"), read)
        trust.evaluate(note)
        yield from self.accept(note, known)
        # A node that lags shows an older checkpoint than the remembered one.
        pinned = self._pin.note
        if pinned and pinned.size > note.size:
            try:
                trust.evaluate(pinned)
            except VerificationFailed:  # from a file, and signed by keys that are no longer trusted
                return note
            return pinned
        return note

    def leaf(self, index: int) -> Steps[bytes]:
        """The leaf at an index, proved under the remembered checkpoint."""
        first, leaves = self._bundle
        if not first <= index < first + len(leaves):
            note, first = self._pin.note, index - index % WIDTH
            if note is None or index >= note.size:
                raise VerificationFailed("complete", f"the node shows no checkpoint that covers entry {index}")
            call = get(bundle_path(first, note.size), limit=BUNDLE_MAX, missing="soon")
            data = yield from self.send(call, lambda answer: answer.body)
            call = get("/v1/proofs/inclusion", {"index": first, "tree_size": note.size})
            hashes = yield from self.send(call, lambda answer: member(json_object(answer), "hashes", list))
            leaves = verify_bundle(data, first, hashes, note)
            self._bundle = first, leaves
        return leaves[index - first]

    def verify(self, receipt: str | bytes, key: Key | None, value: Value | None) -> Steps[Included]:
        proof, found = check_receipt(receipt, (yield from self.trust()), key, value)
        yield from self.accept(proof.note, known=0)
        return found

    def meet(self) -> Steps[None]:
        """Finds a wrong address or key before the first write: another ledger would keep the write for ever.

        The node's word is enough: one that lies has read the write anyway.
        """
        if not self._accepted.is_empty():
            return
        trust = yield from self.trust()
        keys = yield from self.send(get("/v1/ledger"), _keys_of)
        if not trust.names(keys):
            text = f"the node's ledger has the keys {visible(keys)}, and none is trusted; it was sent no write"
            raise VerificationFailed("origin", text)

    def prove(self, wanted: Sequence[tuple[bytes, int]], came: Along | None = None, known: int = 0) -> Steps[list[Proof]]:
        """Verifies receipts for these versions. Fetches them, unless they `came` with a response.

        In that case, `known` is the result of `known()` before its request.
        """
        if len(wanted) > PAGE and not came:
            return (yield from self.prove(wanted[:PAGE])) + (yield from self.prove(wanted[PAGE:]))
        trust = yield from self.trust()
        if came:
            found = [{"receipt": text} for text in came.receipts]
        else:
            known = self.known()
            starts = {key: json.dumps(to_json("key", key)).removesuffix("}") for key in dict(wanted)}
            asked = ",".join([f'{starts[key]},"index":{index}}}' for key, index in wanted])
            call = post("/v1/receipts", f'{{"entries":[{asked}]}}'.encode(), "application/json")
            found = yield from self.send(call, lambda answer: member(json_object(answer), "receipts", list))
        if len(found) != len(wanted):
            raise UnexpectedAnswer(f"{len(wanted)} receipts were asked for, found {len(found)}")
        proofs: list[Proof] = []
        verifier = Verifier(trust)
        for (key, index), item in zip(wanted, found, strict=True):
            error = item.get("error") if isinstance(item, dict) else None
            if isinstance(error, dict):
                raise not_missing(problem(error["status"] if type(error.get("status")) is int else 500, error))
            text = member(item, "receipt", str)
            if len(text) > RECEIPT_MAX:
                raise UnexpectedAnswer("a receipt is too long")
            try:
                proof = verifier.verify(text)
            except NeedsNewerVersion as later:
                if later.index in (None, index):
                    raise
                raise VerificationFailed("key", f"the receipt is for index {later.index}, not for {index}", text) from None
            if proof.leaf_index != index:
                raise VerificationFailed("key", f"the receipt is for index {proof.leaf_index}, not for {index}", text)
            proof.check_key(key)
            if not proofs or proof.note is not proofs[-1].note:
                # The first receipt shows whether the response as a whole is outdated.
                yield from self.accept(proof.note, 0 if proofs else known, came)
            proofs.append(proof)
        return proofs

    # Erased values

    def erasure(self, index: int) -> Steps[Erasure]:
        """The erasure entry at an index, verified."""
        if (kept := self._erasure) and kept.index == index:
            return kept
        trust = yield from self.trust()
        call = get(f"/v1/erasures/{quote(str(index), safe='')}/receipt", limit=RECEIPT_MAX)
        known = self.known()
        proof = verify((yield from self.send(call, lambda answer: answer.body)), trust)
        if proof.leaf_index != index:
            raise VerificationFailed("erasure", f"the receipt is for index {proof.leaf_index}, not for {index}", proof.text)
        yield from self.accept(proof.note, known)
        self._erasure = found = erasure_of(proof)
        return found

    def _prove_erased(self, proof: Proof, by: int | None) -> Steps[Erased]:
        if by is None:
            raise VerificationFailed("erasure", f"the node names no erasure of entry {proof.leaf_index}", proof.text)
        return erased(proof, (yield from self.erasure(by)))

    def erased(self, proof: Proof, by: int | None = None, in_base64: bool = False) -> Steps[Erased | None]:
        """Proves that a version is erased, if the node has said so, or if it redacts a receipt that must open a value."""
        if by is not None:
            return (yield from self._prove_erased(proof, by))
        if proof.metadata is None and proof.leaf.kind == 1:  # it may have been erased since the node sent the value
            try:
                yield from self._fetch(proof.leaf.key, proof.leaf_index, None, {}, in_base64)
            except Refused as error:
                if error.code == "erased":
                    return (yield from self._prove_erased(proof, error.erased_by))
        return None

    def _value(self, proof: Proof) -> Steps[bytes | Erased]:
        """The value of a proved put, by the node's word."""
        try:
            found = yield from self.fetch(proof.leaf.key, proof.leaf_index, None)
        except Refused as error:
            if error.code != "erased":
                raise
            return (yield from self._prove_erased(proof, error.erased_by))
        if found is None:
            raise UnexpectedAnswer(f"the node does not have the value of entry {proof.leaf_index}")
        return found.value or b""

    # Reading

    def fetch(self, key: Key, index: int | None, at: At | None) -> Steps[Unverified | None]:
        """A value, by the node's word. `None` if the node says that there is none."""
        return (yield from self._fetch(key, index, at, {}))[0]

    def _fetch(
        self, key: Key, index: int | None, at: At | None, headers: dict[str, str], in_base64: bool = False
    ) -> Steps[tuple[Unverified | None, Along | None]]:
        name = key_bytes(key)
        query = {"index": index, "at": _at(at)}
        call = self._for_key("GET", name, query=query, in_base64=in_base64, headers=headers, missing="possible")
        try:
            answer = yield from self.send(call, lambda answer: answer)
        except Refused as error:
            if is_missing(error):
                return None, None
            raise
        found, at_ms = answer.headers.get("scribe-index", ""), answer.headers.get("scribe-timestamp", "")
        if not (found.isascii() and found.isdigit() and at_ms.isascii() and at_ms.isdigit()) or index not in (None, int(found)):
            raise UnexpectedAnswer("the answer has no headers of a ledger's value, or those of another version")
        prefix = "scribe-meta-"
        metadata = {k.removeprefix(prefix): v for k, v in answer.headers.items() if k.startswith(prefix)}
        came, value = split_value(answer)
        version = Unverified(
            key_bytes=name,
            index=int(found),
            kind="put",
            timestamp_ms=int(at_ms),
            value=value,
            content_type=answer.headers.get("content-type", ""),
            metadata=metadata,
        )
        return version, came

    def get(self, key: Key, index: int | None, at: At | None) -> Steps[IncludedValue | None]:
        known = self.known()

        def seen(version: int, came: Along | None) -> Steps[Proof]:
            [proof] = yield from self.prove([(key_bytes(key), version)], came, known)
            _asked(_is_before(proof, at), f"a read at {_at(at)} does not see entry {version}", proof)
            return proof

        try:
            found, came = yield from self._fetch(key, index, at, self._ask_proof())
        except Refused as error:
            if error.code != "erased":
                raise
            version = error.index if index is None else index
            if version is None:
                raise VerificationFailed("erasure", "the node does not say which version is erased") from None
            raise (yield from self._prove_erased((yield from seen(version, None)), error.erased_by)) from None
        if found is None:
            return None
        proof = yield from seen(found.index, came)
        if gone := (yield from self.erased(proof)):
            raise gone
        value = found.value or b""
        proof.check_value(value)
        return included_value(proof, value)

    def latest(self, key: Key, at: int | None) -> Steps[Latest]:
        name = key_bytes(key)
        found, text = yield from self._answer(Question(LATEST, name), {"proves": "latest", "key": name}, at)
        version = deleted = None
        if found.latest and found.latest.leaf.kind == 1:
            value = yield from self._value(found.latest)
            if isinstance(value, Erased):
                raise value
            found.latest.check_value(value)
            version = included_value(found.latest, value)
        elif found.latest:
            deleted = included(found.latest)
        return Latest(as_of=found.at, version=version, deleted=deleted, answer=text)

    def proved_keys(self, prefix: Key, at: int | None) -> Steps[Keys]:
        start = prefix_bytes(prefix) or b""
        end = prefix_end(start)
        keys: list[str] = []
        texts: list[str] = []
        while True:
            query = {"proves": "list", "start": start, "end": end or None}
            found, text = yield from self._answer(Question(LIST, start, end), query, at)
            if texts and found.at != at:  # one page inside a transaction and one before it would leave out its keys
                raise VerificationFailed("question", f"a page is as of {found.at} entries, the first as of {at}", text)
            texts.append(text)
            keys += [key.decode("utf-8", "surrogateescape") for key, _, kind in found.versions if kind == "put"]
            if found.question.end == end:
                return Keys(as_of=found.at, keys=tuple(keys), answers=tuple(texts))
            # All pages speak of the same entries.
            start, at = found.question.end, found.at

    def versions(self, key: Key, at: int | None) -> Steps[Versions]:
        name, as_of = key_bytes(key), None
        indexes: list[int] = []
        texts: list[str] = []
        while at != 0 or as_of is None:
            found, text = yield from self._answer(Question(HISTORY, name), {"proves": "history", "key": name}, at)
            if as_of is None:
                as_of = found.at
            else:  # a page may end inside a transaction: no answer speaks of that transaction's first entries
                for index in reversed(range(found.at, at or 0)):
                    leaf = parse_leaf((yield from self.leaf(index)))
                    indexes += [index] if leaf and leaf.key == name else []
            indexes += [index for _, index, _ in reversed(found.versions)]
            texts.append(text)
            at = found.question.since
        return Versions(as_of, tuple(indexes), tuple(texts))

    def _answer(self, question: Question, query: Json, at: int | None) -> Steps[tuple[Found, str]]:
        trust = yield from self.trust()
        call = get("/v1/answer", {**query, "at": at}, limit=ANSWER_MAX)
        known = self.known()
        answer = yield from self.send(call, lambda answer: answer)
        text, told = answer.body.decode("utf-8", "replace"), answer.headers.get("scribe-tree-size", "")
        # A size inside a transaction sees none of it: the node then answers as of the transaction's beginning.
        size = int(told) if at is not None and re.fullmatch("[0-9]{1,20}", told) and int(told) < at else at
        found = verify_answer(text, trust, question, size, may_end_early=True)
        yield from self.accept(found.note, known)
        if at is not None and found.at < at:
            yield from self.read_checkpoint()
            leaf = parse_leaf((yield from self.leaf(found.at)))
            if leaf is None or leaf.position or found.at + leaf.length <= at:
                raise VerificationFailed("question", f"the answer is as of {found.at} entries, asked for were {at}", text)
        # The state entry itself may follow what it covers.
        is_fresh = found.at >= known or found.at + 1 == known == found.note.size
        if at is None and not is_fresh:
            raise VerificationFailed(
                "stale", f"the answer is as of {found.at} entries, and the ledger has {known} or more", text
            )
        return found, text

    def history(self, key: Key, verified: bool) -> Steps[None]:
        name, cursor, before = key_bytes(key), None, math.inf
        while True:
            call = self._for_key("GET", name, "/history", {"limit": PAGE, "cursor": cursor}, missing="possible")
            try:
                page = yield from self.send(call, json_object)
            except Refused as error:
                if error.code == "not_found":
                    return
                raise
            versions = [unverified(version, name) for version in member(page, "versions", list)]
            if verified and versions:
                proofs = yield from self.prove([(name, version.index) for version in versions])
                for version, proof in zip(versions, proofs, strict=True):
                    _asked(
                        proof.leaf_index < before, f"a history is newest first, found {proof.leaf_index} after {before}", proof
                    )
                    before = proof.leaf_index
                    if version.erased_by is None:
                        yield Emit(included(proof))
                    else:
                        yield Emit((yield from self._prove_erased(proof, version.erased_by)).entry)
            elif versions:
                for version in versions:
                    yield Emit(version)
            cursor = page.get("next")
            if cursor is None:
                return

    def keys(self, prefix: Key, at: At | None) -> Steps[None]:
        query = {"prefix": prefix_bytes(prefix), "at": _at(at), "limit": PAGE}
        while True:
            page = yield from self.send(get("/v1/keys", query), json_object)
            for view in member(page, "keys", list):
                yield Emit((json_bytes(view, "key") or b"").decode("utf-8", "surrogateescape"))
            query["cursor"] = page.get("next")
            if query["cursor"] is None:
                return

    def entries(self, from_index: int) -> Steps[None]:
        at: int | None = from_index
        while at is not None:
            page = yield from self.send(get("/v1/entries", {"from": at, "limit": PAGE}), json_object)
            for view in member(page, "entries", list):
                yield Emit(unverified(view))
            at = page.get("next")

    def span(self, watch: WatchState) -> Steps[tuple[int, float]]:
        """Where a watch begins, and the index before which it ends."""
        if watch.next_index is not None and not watch.until_now:
            return watch.next_index, math.inf
        known = self.known()

        def read(answer: Answer) -> int:
            size = member(json_object(answer), "tree_size", int)
            if size < known:
                behind = Unreachable(f"the node is behind: it has {size} entries, and the ledger has {known} or more")
                raise Failure(behind, Verdict(True, True, "none"))
            return size

        # A list is linearizable, and needs the same right as the watch. The size in `/v1/ledger` may lag.
        with watch:
            size = yield from self.send(get("/v1/keys", watch.key_range() | {"limit": 1}), read)
        watch.node_answered(self.deadline)
        return (watch.next_index or 0, size) if watch.until_now else (size, math.inf)

    def watch(self, watch: WatchState, span: tuple[int, float], verified: bool) -> Steps[None]:
        with watch:
            yield from self._follow(watch, *span, verified)

    def _follow(self, watch: WatchState, at: int, end: float, verified: bool) -> Steps[None]:
        last_id, failures = "", 0
        watch.next_index = at
        known = self.known()
        while at < end:
            headers = {"accept": "text/event-stream"} | ({"last-event-id": last_id} if last_id else {})
            call = get("/v1/watch", {"from": at, "prefix": watch.prefix, "key": watch.key}, headers=headers, stream=True)
            yield from watch.retrying(self.send, call, lambda answer: answer)
            watch.node_answered(self.deadline)
            server, events = self._current, Events()
            found: list[Unverified] = []
            ended, length = False, 0
            while not ended and (piece := (yield Read())):
                error: ScribeError | None = None
                held = len(found)
                for name, data, event_id in events.push(piece):
                    view = load(data)
                    if name == "error":
                        error = problem(member(view, "status", int), view)
                        ended = True
                        break
                    if name not in ("entry", "erased", "erasure", "progress"):
                        continue
                    index = member(view, "index", int)
                    if index < at:  # after a reconnect a node may repeat events
                        continue
                    at, last_id, failures = index + 1, event_id, 0
                    is_wanted = name == "entry" or (name == "erased" and verified)
                    if index < end and is_wanted and view.get("kind") != "system" and json_bytes(view, "key"):
                        found.append(unverified(view))
                # The entries before a known end exist already, so waiting for more of them saves requests for receipts.
                length += len(piece)
                if verified and at < end < math.inf and not ended and length < HELD_MAX and len(found) > held:
                    continue
                yield from self._hand_over_all(found, verified, watch)
                length = 0
                if at >= end:
                    if verified and not watch.is_filtered and watch.next_index < end:
                        # Beyond all that is signed or known, even the size was the node's word.
                        signed = yield from self.read_checkpoint()
                        yield from self._account(watch.next_index, int(min(end, max(signed.size, known))))
                    return
                if error and self._may_be_renewed(error):  # the next connection has a newer token, or is refused
                    break
                # A node that stops, or has lost the majority, says so: another one goes on.
                if isinstance(error, Refused) and not judge(error.status, error.code, error.from_node).retryable:
                    raise error
            yield from self._hand_over_all(found, verified, watch)
            self._leave(server)
            failures += 1
            yield Pause(backoff(failures))

    def _account(self, first: int, end: int) -> Steps[None]:
        """Proves that a watch without a prefix left out only the ledger's own entries."""
        for index in range(first, end):
            leaf = yield from self.leaf(index)
            if leaf[:2] in (b"\1\1", b"\1\2"):
                raise VerificationFailed("complete", f"the node left entry {index} out of the watch")
            if leaf[:2] != b"\1\3":
                raise NeedsNewerVersion("later", f"entry {index} is in the ledger, but of a later format", index=index)

    def _hand_over_all(self, found: list[Unverified], verified: bool, watch: WatchState) -> Steps[None]:
        """Empties the list."""
        while found:
            yield from self._hand_over(found[:PAGE], verified, watch)
            del found[:PAGE]

    def _hand_over(self, found: list[Unverified], verified: bool, watch: WatchState) -> Steps[None]:
        if not verified:
            for entry in found:
                yield Emit(entry)
                watch.next_index = entry.index + 1
            return
        proofs = yield from watch.retrying(self.prove, [(entry.key_bytes, entry.index) for entry in found])
        for entry, proof in zip(found, proofs, strict=True):
            _asked(watch.covers(proof.leaf.key), f"the key of entry {entry.index} is not watched", proof)
            if not watch.is_filtered:
                yield from watch.retrying(self._account, watch.next_index, entry.index)
            value = (yield from watch.retrying(self.erased, proof, entry.erased_by)) or entry.value
            if value is None:  # the event leaves large values out
                value = (yield from watch.retrying(self._value, proof)) if proof.leaf.kind == 1 else b""
            if not isinstance(value, Erased):
                proof.check_content(value)
                yield Emit(included_value(proof, value))
            elif watch.on_erased:
                watch.on_erased(value)
            watch.next_index = entry.index + 1

    # Writing

    def append(self, sent: Sent, wait: str) -> Steps[Sent]:
        """Sends one write. It is durable when this returns, and published or archived if `wait` says so."""
        headers = {"idempotency-key": sent.idempotency_key} | ({} if wait == "appended" else self._ask_proof())
        if sent.content_type:
            headers["content-type"] = sent.content_type
        for name, text in sent.metadata.items():
            headers["scribe-meta-" + name] = text
        if sent.metadata:
            headers["scribe-metadata-count"] = str(len(sent.metadata))
        for name, text in headers.items():
            if text != text.strip(" "):
                raise InvalidArgument(f"put cannot send a space at either end of {name}; hint: strip it, or use a transaction")
        if sent.if_absent:
            headers["if-none-match"] = "*"
        if sent.if_index is not None:
            headers["if-match"] = f'"{sent.if_index}"'
        method, query = "DELETE" if sent.delete else "PUT", {} if wait == "appended" else {"wait": wait}
        body = None if sent.delete else sent.value
        call = self._for_key(method, sent.key, query=query, in_base64=sent.is_event, headers=headers, body=body)
        sent.known = self.known()
        with sent.progress():
            yield from self.send(call, lambda answer: sent.acknowledged(json_object(answer)), sent.idempotency_key)
        if wait == "appended":
            self._acknowledged = max(self._acknowledged, sent.index + 1)
        return sent

    def write(self, sent: Sent, wait: str = "published") -> Steps[IncludedValue]:
        """Sends one write and verifies it."""
        with sent.progress():
            yield from self.meet()
        yield from self.append(sent, wait)
        return (yield from self.write_proof(sent))

    def write_proof(self, sent: Sent) -> Steps[IncludedValue]:
        with sent.progress():
            [found] = with_values((yield from self.confirm([sent], came=sent.came)))
        return found

    def transact(self, body: bytes, writes: list[Sent], wait: str) -> Steps[list[IncludedValue]]:
        """Sends a transaction and verifies its entries."""
        with writes[0].progress():
            yield from self.meet()
        known, key = self.known(), writes[0].idempotency_key

        def read(answer: Answer) -> Along | None:
            told = json_object(answer)
            entries = member(told, "entries", list)
            if len(entries) != len(writes):
                raise UnexpectedAnswer(f"a transaction of {len(writes)} writes has {len(entries)} results")
            for sent, entry in zip(writes, entries, strict=True):
                sent.acknowledged(entry)
                sent.known, sent.replayed = known, answer.headers.get("scribe-replayed") == "true"
            return along(told.get("proof"))

        headers = {"content-type": "application/json", "idempotency-key": key} | self._ask_proof()
        with writes[0].progress():
            came = yield from self.send(get("/v1/transactions", {"wait": wait}, "POST", headers=headers, body=body), read, key)
        with writes[0].progress():
            return with_values((yield from self.confirm(writes, together=True, came=came)))

    def confirm(
        self, sent: Sequence[Sent], together: bool = False, came: Along | None = None
    ) -> Steps[list[IncludedValue | Erased]]:
        """Verifies writes that were acknowledged: in order for each key, or `together` as one transaction."""
        try:
            proofs = yield from self.prove([(write.key, write.index) for write in sent], came, sent[0].known if sent else 0)
            newest: dict[bytes, int] = {}
            for position, (write, proof) in enumerate(zip(sent, proofs, strict=True)):
                if together and _place(proof, sent[0].index) != (position, len(sent), position):
                    raise VerificationFailed(
                        "sent", f"entry {write.index} is not write {position} of one transaction", proof.text
                    )
                if write.index > newest.get(write.key, -1):
                    newest[write.key] = write.index
                elif write.is_new:
                    raise VerificationFailed("sent", f"entry {write.index} is not after the key's earlier write", proof.text)
            results: list[IncludedValue | Erased] = []
            for write, proof in zip(sent, proofs, strict=True):
                write.check_leaf(proof)
                gone = (yield from self.erased(proof, in_base64=write.is_event)) if proof.metadata is None else None
                results.append(gone or write.check(proof))
            return results
        except VerificationFailed as error:
            if error.lacks_cosignature and self.wants_witnesses:
                raise OutcomeUnknown(sent[0].idempotency_key, error, sent[0].index) from error
            if error.step not in ("key", "value"):
                raise
            raise VerificationFailed("sent", f"the ledger does not have what was written: {error}", *error.evidence) from None
        except ScribeError as error:
            # "Unreachable" would say that nothing was written. Sending the write again fetches its proof.
            raise OutcomeUnknown(sent[0].idempotency_key, error, sent[0].index) from error

    def put_many(
        self, total: int | None, progress: Callable[[int, int | None], object] | None, ahead: bool = False
    ) -> Steps[None]:
        return many.put_many(self, total, progress, ahead)

    def _upload(self, part: list[tuple[Sent, bytes]]) -> Steps[ScribeError | None]:
        """Sends lines until each has a result. Returns why some have none; then no later line was sent."""
        pending = [(sent, line) for sent, line in part if sent.error is None]
        if not pending:
            return None

        def call() -> Call:
            for sent, _ in pending:
                sent.attempts += 1
            in_order = {"scribe-in-order": "1"} if part[0][0].is_event else {}
            headers = {"content-type": "application/x-ndjson", **in_order}
            return Call("POST", "/v1/entries", headers, b"".join(line for _, line in pending))

        def read(answer: Answer) -> None:
            nonlocal pending
            results = load_lines(answer.body)
            again: Failure | None = None
            refused: dict[int, Failure] = {}
            ending: Failure | None = None
            for result in results:
                number = result.get("line") if isinstance(result, dict) else None
                if type(number) is not int or not 1 <= number <= len(pending):
                    continue
                sent, problem = pending[number - 1][0], result.get("error")
                if problem is None:
                    sent.acknowledged(result)
                    continue
                status = problem.get("status") if isinstance(problem, dict) else None
                failure = refusal(status if type(status) is int else 500, problem)
                if failure.verdict.retryable:
                    again = refused[number] = failure
                    continue
                sent.error = failure.error
                if failure.verdict.ends_upload:
                    ending = failure
                    break
            # Sent again, a refused line would replace a later version of its key. So the refusal stands.
            later: set[bytes] = set()
            for at, (sent, _) in reversed(list(enumerate(pending))):
                if sent.index >= 0:
                    later.add(sent.key)
                elif at + 1 in refused and sent.key in later:
                    sent.error = refused[at + 1].error
            if ending:
                raise ending
            pending = [(sent, line) for sent, line in pending if sent.index < 0 and sent.error is None]
            if pending:  # lines without a result: the answer was cut off, or a line ended the upload
                cut = Unreachable("the answer ended before the results of all lines")
                raise again or Failure(cut, Verdict(True, True, "unknown"))

        try:
            # Every line has its idempotency key, so lines that were appended already are not appended again.
            yield from self.send(call, read, pending[0][0].idempotency_key)
        except ScribeError as error:
            return error
        return None


def with_values(results: Sequence[IncludedValue | Erased]) -> list[IncludedValue]:
    """Raises the first `Erased`."""
    found = []
    for result in results:
        if isinstance(result, Erased):
            raise result
        found.append(result)
    return found


def _place(proof: Proof, first: int) -> tuple[int, int, int]:
    """An entry's position in its transaction, the length of that, and the entry's distance from the index `first`."""
    return proof.leaf.position, proof.leaf.length, proof.leaf_index - first


def _asked(holds: bool, why: str, proof: Proof) -> None:
    if not holds:
        raise VerificationFailed("question", f"the node sent a true entry that was not asked for: {why}", proof.text)


def _is_before(proof: Proof, at: At | str | None) -> bool:
    """Whether a read at this tree size or time sees the entry."""
    if isinstance(at, str):
        try:
            at = int(at) if at.isdigit() else datetime.fromisoformat(at.upper())
        except ValueError:
            raise InvalidArgument(f"at is a tree size or a datetime, found {at!r}") from None
    if isinstance(at, datetime):
        return proof.leaf.timestamp_ms <= (at - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)
    return at is None or proof.leaf_index < at


def _keys_of(answer: Answer) -> list[object]:
    """The keys that a node names for its ledger, the owners' first."""
    ledger = {"owner_keys": [], **json_object(answer)}
    return [*member(ledger, "owner_keys", list), *member(ledger, "verifier_keys", list)]


def _first_key(answer: Answer) -> str:
    keys = _keys_of(answer)
    try:
        text = str(keys[0])
        check(Trust(text).is_key, "it is a policy")
    except (IndexError, ValueError) as error:
        raise UnexpectedAnswer(f"the node does not show a usable key: {visible(error)}") from None
    return text


def is_verified(wait: str) -> bool:
    """Whether a write that waits for this moment is verified before it is returned."""
    if wait not in ("appended", "published", "archived"):
        raise InvalidArgument(f'wait is "appended", "published" or "archived", found {wait!r}')
    return wait != "appended"


def get(path: str, query: Json | None = None, method: str = "GET", **more: Any) -> Call:
    given = "&".join([f"{name}={_escaped(value)}" for name, value in (query or {}).items() if value is not None])
    return Call(method, f"{path}?{given}" if given else path, **more)


def _escaped(value: object) -> str:
    text = value if isinstance(value, str | bytes) else str(value)
    return text if type(text) is str and text.isascii() and text.isalnum() else quote(text, safe="")


def post(path: str, body: bytes, kind: str) -> Call:
    return Call("POST", path, {"content-type": kind}, body)


def prefix_end(prefix: bytes) -> bytes:
    """The first key behind all that begin so; empty if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem and stem[:-1] + bytes([stem[-1] + 1])


def _at(at: At | None) -> str | None:
    """A tree size, or a time in UTC."""
    if isinstance(at, datetime):
        if at.tzinfo is None:
            raise InvalidArgument("a time needs a time zone, such as datetime.now(UTC)")
        return at.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    return None if at is None else str(at)


def _store(given: Any) -> Store | None:
    return given if given is None or hasattr(given, "load") else FileStore(given)
