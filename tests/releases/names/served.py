"""Routes, fields, codes and metrics, as running nodes show them."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rig import Binary, Node, Server, start_cluster, wait_for

# The description may name a field that the node does not send, so some responses are read, too.
READS = (
    "/health/ready",
    "/v1/ledger",
    "/v1/keys",
    "/v1/keys/a/history",
    "/v1/entries?raw=true",
    "/v1/entries/0",
    "/v1/proofs/inclusion?index=1",
    "/v1/proofs/consistency?old=1&new=2",
    "/v1/cluster/members",
    "/v1/keys/absent",
)


def schema(name: str, shape: Any) -> Iterator[str]:
    if not isinstance(shape, dict):
        return
    if "$ref" in shape:
        yield f"{name} is {shape['$ref'].split('/')[-1]}"
    kinds = shape.get("type", [])
    yield from (f"{name} is {kind}" for kind in ([kinds] if isinstance(kinds, str) else kinds) if kind != "null")
    yield from (f"{name} value {value}" for value in shape.get("enum", []))
    for field, inner in shape.get("properties", {}).items():
        yield from schema(f"{name}.{field}", inner)
    for inner in (*shape.get("oneOf", []), *shape.get("anyOf", []), *shape.get("allOf", [])):
        yield from schema(name, inner)
    yield from schema(f"{name}[]", shape.get("items"))


def description(document: Any) -> Iterator[str]:
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            route = f"{method.upper()} {path}"
            yield route
            if "operationId" in operation:
                yield f"{route} operation {operation['operationId']}"
            yield from (f"{route} {parameter['in']} {parameter['name']}" for parameter in operation.get("parameters", []))
            for part, body in {"request": operation.get("requestBody", {}), **operation["responses"]}.items():
                for media_type, content in body.get("content", {}).items():
                    yield f"{route} {part} {media_type}"
                    yield from schema(f"{route} {part} {media_type}", content.get("schema"))
    shapes = document["components"]["schemas"]
    for name, shape in shapes.items():
        yield from schema(name, shape)
        # A type also has the fields of those that it embeds, so moving a field between them removes nothing.
        for part in shape.get("allOf", []):
            if "$ref" in part:
                yield from schema(name, shapes[part["$ref"].split("/")[-1]])


def fields(name: str, value: object) -> Iterator[str]:
    if isinstance(value, dict):
        for field, inner in value.items():
            yield f"{name}.{field}"
            yield from fields(f"{name}.{field}", inner)
    elif isinstance(value, list):
        for inner in value:
            yield from fields(f"{name}[]", inner)


def metrics(where: str, server: Server) -> Iterator[str]:
    text = server.require("GET", "/metrics").body.decode()
    yield from (f"{where}: {name} is a {kind}" for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M))
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.M):
        yield from (f"{where}: {name} label {label}" for label in re.findall(r'(?:^|,)(\w+)="', labels))


def one_node(binary: Binary, work: Path) -> dict[str, set[str]]:
    """With an archive and a witness."""
    (work / "archive").mkdir()
    node = Node(work / "alone", "--archive", f"file://{work}/archive").start(binary)
    node.publish()
    witness = Server(work / "witness", "witness", "--log", node.ask(binary, "checkpoint", "--print", "vkey").strip())
    witness.launch(binary)
    witness.wait_until_ready("/metrics")
    key = wait_for("the witness prints its key", lambda: re.search(r"^\S+\+[0-9a-f]{8}\+\S+$", witness.log(), re.M))[0]
    node.stop()
    node.arguments += ["--witness", f"{key} {witness.url}"]
    node.start(binary)
    node.require("PUT", "/v1/keys/a?wait=archived", "1", {"Content-Type": "text/plain"})
    wait_for("the witness cosigns", lambda: f"— {key.split('+')[0]} ".encode() in node.request("GET", "/checkpoint").body)
    http = set(description(node.require("GET", "/openapi.json").json()))
    for path in READS:
        http.update(fields(f"GET {path} sends ", node.request("GET", path).json()))
    found = {"http": http, "metrics": {*metrics("one node", node), *metrics("witness", witness)}}
    node.stop()
    witness.stop()
    return found


def names(binary: Binary, work: Path) -> dict[str, set[str]]:
    found = one_node(binary, work)
    nodes = start_cluster(binary, work)
    for node in nodes:
        node.publish()
    for node in nodes:
        found["metrics"].update(metrics("cluster", node))
    for node in nodes:
        node.process.kill()
    return found
