"""A node that lies: a proxy before a real node. It has no key, so all proofs that it sends are true proofs of something."""

from __future__ import annotations

import json
import random
import re
import threading
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, quote, urlsplit

from described import SentPage, false_streams, flipped, to_json, with_streams
from queries import STALLS_MAX, other_page_requests, restarted, stalled
from searches import Evidence, other_questions
from sessions import PAGE_LIES, PageChange
from signed import SignedResults
from wire import Reply, Request, ask, problem

KEYS = ["a/1", "a/2", "a/3", "b/1", "b/2", "c"]
KEPT_MAX = 200


Items = list[dict[str, Any]]


def with_items(reply: Reply, change: Callable[[Items], Items]) -> Reply | None:
    """Changes the list in a reply: events, results of an upload, versions, receipts or entries. None if it has none."""
    kind = reply.headers.get("content-type", "")
    if "event-stream" in kind:
        events = re.findall(r"id: (.*)\nevent: (.*)\ndata: (.*)\n", reply.body.decode())
        items = [json.loads(data) | {"event": name, "id": at} for at, name, data in events]
        # The two fields that are added here also show that clients ignore fields that they do not know.
        text = "".join(f"id: {i['id']}\nevent: {i['event']}\ndata: {json.dumps(i)}\n\n" for i in (items and change(items)))
    elif "ndjson" in kind:
        *lines, done = map(json.loads, reply.body.splitlines())
        text = "".join(json.dumps(item) + "\n" for item in [*(i | {"line": n} for n, i in enumerate(change(lines), 1)), done])
    else:
        page = json.loads(reply.body) if "/json" in kind and reply.body.startswith(b"{") else {}
        name = next((name for name in ("versions", "receipts", "entries", "keys") if page.get(name)), None)
        if name is None:
            return None
        page[name] = change(page[name])
        if "counts" in page:  # or a strict client refuses the page of a query before it looks at the entries
            page["counts"]["results"] = len(page[name])
        text = json.dumps(page)
    return replace(reply, body=text.encode())


def with_proof(reply: Reply, change: Callable[[dict[str, Any]], dict[str, Any]]) -> Reply | None:
    """Changes the proof that came with a write or a read. None if it has none."""
    if length := reply.headers.get("scribe-proof-length"):
        proof = json.dumps(change(json.loads(reply.body[: int(length)]))).encode()
        headers = reply.headers | {"scribe-proof-length": str(len(proof))}
        return replace(reply, headers=headers, body=proof + reply.body[int(length) :])
    page = json.loads(reply.body) if reply.status == 201 else {}
    return replace(reply, body=json.dumps(page | {"proof": change(page["proof"])}).encode()) if "proof" in page else None


class Liar(ThreadingHTTPServer):
    """Tells the lies that `plan` names, each at a request that it fits. `told` has those that changed something."""

    daemon_threads = True

    def __init__(self, node_port: int, seed: int) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.node_port, self.random, self.lock = node_port, random.Random(seed), threading.Lock()
        self.kept: dict[str, list[tuple[str, Reply]]] = {}
        self.proofs: list[dict[str, Any]] = []
        """The last proofs that came with a write or a read."""
        self.seen: set[str] = set()
        """The paths and the tokens of all requests."""
        self.evidence = Evidence(node_port, self.random)
        self.signed_results = SignedResults(node_port, self.random)
        self.plan([])
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def plan(self, lies: list[str]) -> None:
        """Begins a call."""
        with self.lock:
            self.planned: list[str] = list(lies)
            self.told: list[str] = []
            self.stalls = 0
            """The pages without progress that this call has asked for."""
            self.stalled_page: Reply | None = None
            self.pages: list[tuple[bool, SentPage]] = []
            """The pages of queries that this call has received, each with whether its request was described."""
            self.false_streams: dict[str, Any] | None = None
            """What the remaining pages of this call have in the place of `streams`."""
            self.page_changes: list[PageChange] = []
            """What happens to the remaining pages of this call."""

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients close a connection when they have seen enough."""

    def reply(self, request: Request) -> Reply:
        found = self.chosen_reply(request)
        if request.path != "/v1/query" or found.status != 200:
            return found
        with self.lock:
            found = self.redescribed(self.changed(found))
            self.pages.append(("described" in request.query, SentPage.of(found)))
        return found

    def changed(self, reply: Reply) -> Reply:
        """The lies of sessions.py. Each begins at the first page or a later one."""
        page = json.loads(reply.body)
        for name in [name for name in self.planned if name in PAGE_LIES]:
            if (not page["next"] or self.random.random() < 0.5) and (change := PAGE_LIES[name](page, self.random)):
                self.planned.remove(name)
                self.told.append(name)
                self.page_changes.append(change)
        for change in self.page_changes:
            page = change(page)
        return replace(reply, body=to_json(page).encode()) if self.page_changes else reply

    def redescribed(self, reply: Reply) -> Reply:
        """The lie `redescribe`: from the first page or a later one on, `streams` is edited, missing or doubled."""
        page = json.loads(reply.body)
        if "redescribe" in self.planned and page.get("streams") and (not page["next"] or self.random.random() < 0.5):
            self.planned.remove("redescribe")
            self.told.append("redescribe")
            self.false_streams = false_streams(page["streams"], self.random)
        if self.false_streams is None:
            return reply
        return replace(reply, body=to_json(with_streams(page, self.false_streams)).encode())

    def chosen_reply(self, request: Request) -> Reply:
        with self.lock:
            # As a released node, so that the requests for receipts meet lies, too.
            if "scribe-prove" in request.headers and "mislead" not in self.planned and self.random.random() < 0.3:
                request = replace(request, headers={k: v for k, v in request.headers.items() if k != "scribe-prove"})
            if request.query.get("proves") == "query":
                return self.signed_results.reply(request, self.planned, self.told)
            if request.path == "/v1/evidence":
                return self.evidence.reply(request, self.planned, self.told)
            if request.path == "/v1/find":  # short pages are no lie
                request = replace(request, query=request.query | {"limit": self.random.choice(["2", "5", "1000"])})
            if request.path == "/v1/query":
                limit = min(int(request.query.get("limit", 100)), self.random.choice([3, 8, 1000]))
                request = replace(request, query=request.query | {"limit": str(limit)})
                if self.stalls and (again := self.stall(request)):
                    return again
                if "flip" in self.told:
                    request = flipped(request)
            for name in [name for name in self.planned if hasattr(self, name)]:
                # Not always the first request of a call, and seldom the proof that each call has.
                chance = 0.1 if "/proofs/" in request.path or request.path in ("/v1/receipts", "/v1/ledger") else 0.7
                if name in ("hide", "split", "mislead") or self.random.random() < chance:
                    lie: Callable[[Request], Reply | None] = getattr(self, name)
                    if found := lie(request):
                        self.planned.remove(name)
                        self.told.append(name)
                        return found
            found = self.honest(request)
            return self.as_own_entries(found) if "hide" in self.told and request.path.startswith("/tile/") else found

    def honest(self, request: Request) -> Reply:
        found = self.watch(request) if request.path == "/v1/watch" else ask(self.node_port, request)
        if found.status < 300 and request.path != "/v1/watch":
            kept = self.kept.setdefault(request.route(), [])
            kept.append((request.question(), found))
            if len(kept) > KEPT_MAX:
                del kept[self.random.randrange(KEPT_MAX)]
            with_proof(found, self.keep_proof)
        return found

    def keep_proof(self, proof: dict[str, Any]) -> dict[str, Any]:
        self.proofs = [*self.proofs[-20:], proof]
        return proof

    def watch(self, request: Request) -> Reply:
        """The events up to now."""
        last = json.loads(ask(self.node_port, Request("GET", "/v1/ledger")).body)["tree_size"] - 1
        # The id that a lie made up is not the node's.
        request = replace(request, headers={})
        if int(request.query["from"]) > last:
            return Reply(
                200, {"content-type": "text/event-stream"}, b"event: error\ndata: " + problem(400, "future").body + b"\n\n"
            )
        prefix = request.query.get("prefix")
        if not prefix or self.random.random() < 0.05:
            return ask(self.node_port, request, b"id: %d-" % last)

        # The node waits a second before it says how far a watch with a prefix has come. So mostly the proxy filters.
        def matching(items: Items) -> Items:
            found = [item for item in items if item["kind"] != "system" and item["key"].startswith(prefix)]
            return [*found, {"event": "progress", "id": items[-1]["id"], "index": last}]

        whole = ask(self.node_port, replace(request, query={"from": request.query["from"]}), b"id: %d-" % last)
        return with_items(whole, matching) or whole

    def listed(self, request: Request, change: Callable[[Items], Items]) -> Reply | None:
        lists = ("/watch", "/history", "/receipts", "/v1/entries", "/transactions", "/v1/keys", "/find", "/query")
        if not request.path.endswith(lists):
            return None
        found = self.honest(request)
        return with_items(found, change) or found

    # The lies. Each returns None if it does not fit the request, and has then sent nothing to the node.

    def repeat(self, request: Request) -> Reply | None:
        """An earlier reply to the same question. A write never reaches the node."""
        same = [reply for question, reply in self.kept.get(request.route(), []) if question == request.question()]
        return self.random.choice(same) if same else None

    def swap(self, request: Request) -> Reply | None:
        """The reply to another question."""
        others = [reply for question, reply in self.kept.get(request.route(), []) if question != request.question()]
        return self.random.choice(others) if others else None

    def reword(self, request: Request) -> Reply | None:
        """Asks the node something else: without a parameter or a condition, with another number, key or order."""
        # Another write under the caller's idempotency key would use that key up.
        request = replace(request, headers={key: value for key, value in request.headers.items() if key != "idempotency-key"})
        query, headers, choices = request.query, request.headers, list[Request]()
        for name in set(query) & {"at", "index", "prefix", "start", "end"}:
            choices.append(replace(request, query={key: value for key, value in query.items() if key != name}))
        for name in set(query) & {"at", "index", "from", "old", "new", "tree_size"}:
            if query[name].isdigit():
                number = max(0, int(query[name]) + self.random.choice([-9, -2, -1, 1, 2, 9]))
                choices.append(replace(request, query=query | {name: str(number)}))
        if "T" in query.get("at", ""):
            earlier = datetime.fromisoformat(query["at"]) - timedelta(milliseconds=self.random.choice([1, 30, 900]))
            choices.append(replace(request, query=query | {"at": earlier.isoformat()}))
        if request.path == "/v1/find":
            choices = [replace(request, query=other) for other in other_questions(query, self.random)]
        if request.path == "/v1/query":
            choices = other_page_requests(request)
        if "since" in query:
            choices.append(replace(request, query=query | {"since": str(self.random.randrange(400))}))
        for name in set(headers) & {"if-match", "if-none-match", "scribe-meta-by"}:
            dropped = (name, "scribe-metadata-count")
            choices.append(replace(request, headers={key: value for key, value in headers.items() if key not in dropped}))
        other = self.random.choice(KEYS)
        if "key" in query:
            choices.append(replace(request, query=query | {"key": other}))
        if request.path.startswith("/v1/keys/"):
            path = re.sub("(?<=/v1/keys/)[^/]+", quote(other, safe=""), request.path)
            plain = {name: text for name, text in query.items() if name != "key_encoding"}
            choices.append(replace(request, path=path, query=plain))
        if request.path == "/v1/transactions":
            choices.append(replace(request, body=re.sub(rb', ?"if_index": ?\d+', b"", request.body)))
        if request.path == "/v1/entries":
            backwards = replace(request, body=b"".join(reversed(request.body.splitlines(keepends=True))))
            return with_items(self.honest(backwards), lambda items: items[::-1])
        return self.honest(self.random.choice(sorted(choices, key=repr))) if choices else None

    def omit(self, request: Request) -> Reply | None:
        """Leaves out one item of a list."""

        def change(items: Items) -> Items:
            del items[self.random.randrange(len(items))]
            return items

        return self.listed(request, change)

    def reorder(self, request: Request) -> Reply | None:
        """Exchanges two items of a list, or has one twice."""

        def change(items: Items) -> Items:
            one, two = self.random.randrange(len(items)), self.random.randrange(len(items))
            items[one], items[two] = items[two], items[self.random.choice([one, one, two])]
            return items

        return self.listed(request, change)

    def relabel(self, request: Request) -> Reply | None:
        """Changes what a reply says about an entry, or about the size."""

        def change(items: Items) -> Items:
            item = self.random.choice(items)
            labels: Items = [{"kind": kind} for kind in ("put", "delete", "system", "unheard-of")]
            labels += [{"key": self.random.choice(KEYS)}, {"value": "forged"}, {"timestamp_ms": 1}, {"event": "progress"}]
            if "event_ms" in item:
                labels = labels[4:] if request.path == "/v1/find" else labels
                labels = [*labels, {"event_ms": item["event_ms"] + 1}, {"value": item.get("value", "") + " "}]
            item.update(self.random.choice([*labels, {"index": max(0, item.get("index", 0) + self.random.choice([-1, 1]))}]))
            return items

        if request.path == "/v1/keys":
            found = self.honest(request)
            page = json.loads(found.body)
            size = page.get("tree_size", 0) - self.random.randint(1, 9)
            return replace(found, body=json.dumps(page | {"tree_size": size}).encode())
        if request.path.startswith("/v1/streams/") and request.body:
            # The first entry stands for two events.
            found = self.honest(request)
            page = json.loads(found.body)
            if "first_index" in page:
                page |= {
                    "last_index": page["last_index"] - 1,
                    "gaps": [{"start": page["first_index"] + 1, "end": page["first_index"]}],
                }
            return replace(found, body=json.dumps(page).encode())
        if request.path == "/v1/find" and self.random.random() < 0.2:
            found = self.honest(request)
            return replace(found, body=json.dumps(json.loads(found.body) | {"time_field": None}).encode())
        if request.route() not in ("GET /v1/keys/*", "GET /v1/answer"):
            return self.listed(request, change)
        found = self.honest(request)
        name = self.random.choice(
            ["scribe-index", "scribe-timestamp", "scribe-tree-size", "scribe-meta-by", "scribe-proof-length"]
        )
        return replace(found, headers=found.headers | {name: str(self.random.randrange(400))})

    def add(self, request: Request) -> Reply | None:
        """Adds a result of an earlier search or query, or puts it in the place of another."""
        replies = self.kept.get(request.route(), []) if request.path in ("/v1/find", "/v1/query") else []
        kept = [item for _, reply in replies for item in json.loads(reply.body)["entries"]]
        if not kept:
            return None

        def change(items: Items) -> Items:
            at = self.random.randint(0, len(items))
            return [*items[:at], self.random.choice(kept), *items[at + self.random.randrange(2) :]]

        return self.listed(request, change)

    def stall(self, request: Request) -> Reply | None:
        """From now on, each page of a query leads to one more."""
        if request.path != "/v1/query":
            return None
        self.stalls += 1
        # A new first page would cover a later time, and the client would refuse it for that.
        first = self.stalled_page = self.stalled_page or self.honest(restarted(request))
        return stalled(first, self.stalls) if first.status == 200 and self.stalls < STALLS_MAX else problem(400, "bad_request")

    def flip(self, request: Request) -> Reply | None:
        """From now on, answers a described query with plain pages, or a plain one with described pages."""
        is_fitting = request.path == "/v1/query" and "cursor" not in request.query and "flip" not in self.told
        return self.honest(flipped(request)) if is_fitting else None

    def mislead(self, request: Request) -> Reply | None:
        """Changes the proof that comes with a write or a read: parts of an earlier one, fewer receipts, another order."""
        if "scribe-prove" not in request.headers or not self.proofs:
            return None
        earlier = self.random.choice(self.proofs)

        def change(proof: dict[str, Any]) -> dict[str, Any]:
            receipts, link = proof["receipts"], proof.get("consistency")
            others = [earlier["receipts"], receipts[1:], receipts[::-1], [*receipts[1:], earlier["receipts"][0]]]
            changes = [earlier, *({"receipts": other} for other in others), {"consistency": earlier.get("consistency")}]
            if link:
                changes += [{"consistency": link | {"hashes": hashes}} for hashes in (link["hashes"][1:], link["hashes"][::-1])]
            return proof | self.random.choice(changes)

        found = self.honest(request)
        return with_proof(found, change) or found

    def deny(self, request: Request) -> Reply | None:
        """Says that there is no such thing."""
        return problem(404, "not_found") if request.method == "GET" or request.path in ("/v1/receipts", "/v1/query") else None

    def hide(self, request: Request) -> Reply | None:
        """Calls an entry of a watch one of the ledger's own, and says the same in the bundle of leaves."""

        def change(items: Items) -> Items:
            self.random.choice(items[-8:]).update(kind="system")
            return items

        return self.listed(request, change) if request.path == "/v1/watch" else None

    @staticmethod
    def as_own_entries(bundle: Reply) -> Reply:
        body, at = bytearray(bundle.body), 0
        while bundle.status == 200 and at < len(body):
            body[at + 3] = 3
            at += 2 + int.from_bytes(body[at : at + 2], "big")
        return replace(bundle, body=bytes(body))

    def split(self, request: Request) -> Reply | None:
        """Writes each operation of a transaction alone."""
        if request.path != "/v1/transactions":
            return None
        writes = [operation for operation in json.loads(request.body)["operations"] if "check" not in operation]
        asking = {name: value for name, value in request.headers.items() if name == "scribe-prove"}
        parts = [replace(request, headers=asking, body=json.dumps({"operations": [write]}).encode()) for write in writes]
        replies = [ask(self.node_port, part) for part in parts]
        entries = [entry for reply in replies for entry in json.loads(reply.body).get("entries", [])]
        # With all other fields, or a strict client refuses the reply before it looks at the entries.
        whole: dict[str, Any] = {"tree_size": entries[-1]["index"] + 1 if entries else 0, "replayed": False, "entries": entries}
        if proofs := [page["proof"] for reply in replies if "proof" in (page := json.loads(reply.body))]:
            whole["proof"] = {"receipts": [receipt for proof in proofs for receipt in proof["receipts"]]}
        return replace(replies[0], body=json.dumps(whole).encode())


LIES = "repeat swap reword omit reorder relabel deny hide split mislead add cut mix stall flip redescribe".split()
LIES += PAGE_LIES


class Handler(BaseHTTPRequestHandler):
    server: Liar
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self) -> None:
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("content-length", 0)))
        own = ("host", "content-length", "connection", "transfer-encoding")
        headers = {name.lower(): value for name, value in self.headers.items() if name.lower() not in own}
        self.server.seen.update([url.path, headers.pop("authorization", "")])
        if not headers.get("scribe-prove", "0").startswith("0"):  # it asks for the same in a header
            self.server.seen.add("/v1/proofs/consistency")
        reply = self.server.reply(Request(self.command, url.path, dict(parse_qsl(url.query)), headers, body))
        lines = [f"{name}: {value}\r\n" for name, value in reply.headers.items() if name not in own]
        head = f"HTTP/1.1 {reply.status} -\r\n{''.join(lines)}content-length: {len(reply.body)}\r\n\r\n"
        self.wfile.write(head.encode("latin-1") + reply.body)

    do_GET = do_PUT = do_POST = do_DELETE = answer

    def do_HEAD(self) -> None:
        """Only a command's advice asks so. No result rests on it."""
        self.wfile.write(b"HTTP/1.1 404 -\r\ncontent-length: 0\r\n\r\n")
