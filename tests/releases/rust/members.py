"""Lines that stop compiling when a type gains a member: they build each struct, match each enum, and implement each trait.

The node's crates have inner types, such as frames and peer messages, which may gain members. A type of these crates is
promised if a program meets it in the documented part of `scribe`: by its name, in a signature, or in a member of such a type.
Each trait is promised.
"""

from collections.abc import Iterator
from typing import Any

from names import INNER_CRATES, TYPES, Checks, Names, check
from spelling import Json, Unnameable

# These types follow the formats on disk and on the wire, which grow with each format level.
FORMAT_MODULES = ("scribe::cluster::messages::", "scribe::cluster::wire::", "scribe::ledger::", "scribe::store::segment::")
# An expression of any type.
ANY = "loop {}"

Place = tuple[str, ...]


def mentioned(crate: Json, found: Any) -> Iterator[Place]:
    """Where the types and traits in this piece of JSON are defined."""
    if isinstance(found, dict):
        if "path" in found and (defined := crate["paths"].get(str(found.get("id")))):
            yield tuple(defined["path"])
        found = list(found.values())
    if isinstance(found, list):
        for part in found:
            yield from mentioned(crate, part)


def has_attribute(item: Json, name: str) -> bool:
    return any(name in str(attribute) for attribute in item["attrs"])


def field_ids(shape: Any) -> list[int | None]:
    """The fields of a struct or a variant. None stands for private ones."""
    if isinstance(shape, str):
        return []
    if named := shape.get("plain") or shape.get("struct"):
        return [*named["fields"], *([None] if named["has_stripped_fields"] else [])]
    return list(shape["tuple"])


class Members(Checks):
    """The members of one item."""

    def literal(self, path: str, item: Json, shape: Any) -> str:
        """A statement that builds a struct or a variant, or nothing if no program can."""
        if None in field_ids(shape) or has_attribute(item, "non_exhaustive"):
            return ""
        values = "".join(f"{field['name']}: {ANY}, " for field in self.items(field_ids(shape)))
        return f"it = {path} {{ {values}}}; "

    def line(self) -> str | None:
        if self.kind == "trait":
            return self.implementation()
        body = ""
        if self.kind == "struct":
            body = self.literal(self.path, self.item, self.inner["kind"])
        if self.kind == "enum":
            variants = {f"{self.path}::{variant['name']}": variant for variant in self.items(self.inner["variants"])}
            if not has_attribute(self.item, "non_exhaustive"):
                body = "match it { " + "".join(f"{path} {{ .. }} => {{}} " for path in variants) + "} "
            body += "".join(self.literal(path, one, one["inner"]["variant"]["kind"]) for path, one in variants.items())
        if not body:
            return None
        generics = self.inner["generics"]
        return check(self.spell.declared([generics]), f"mut it: {self.spell.applied(self.path, generics)}", body.strip())

    def implementation(self) -> str | None:
        """An `impl` with only the required members. It takes its associated types from another implementation."""
        generics = self.inner["generics"]
        trait, members = self.spell.applied(self.path, generics), []
        try:
            for member in self.items(self.inner["items"]):
                name, (kind, inner) = member["name"], next(iter(member["inner"].items()))
                if kind == "assoc_type":
                    members.append(f"type {name} = <Other as {trait}>::{name};")
                elif kind == "assoc_const" and inner["value"] is None:
                    members.append(f"const {name}: {self.spell.type(inner['type'])} = <Other as {trait}>::{name};")
                elif kind == "function" and not inner["has_body"]:
                    members.append(self.method(name, inner))
            bounds = self.spell.bounds(self.inner["bounds"])
        except Unnameable:
            return None
        declared = ", ".join([*self.spell.declared([generics]), f"Other: {trait}"])
        block = f"impl<{declared}> {trait} for Own<Other> where Self: {bounds} {{ {' '.join(members)} }}"
        return f"const _: () = {{ struct Own<Other>(Other); {block} }};"

    def method(self, name: str, function: Json) -> str:
        signature, generics = function["sig"], ", ".join(self.spell.declared([function["generics"]]))
        typed = [(parameter, self.spell.type(found)) for parameter, found in signature["inputs"]]
        inputs = ", ".join(f"{'self' if parameter == 'self' else '_'}: {found}" for parameter, found in typed)
        output = self.spell.type(signature["output"]) if signature["output"] else "()"
        body = f"async {{ {ANY} }}" if output.startswith("impl std::future::Future") else ANY
        return f"{'async ' if function['header']['is_async'] else ''}fn {name}<{generics}>({inputs}) -> {output} {{ {body} }}"

    def member_types(self) -> list[Json]:
        """The JSON that has the types of the fields, also those of the variants. For other items, their signatures."""
        if self.kind == "trait":
            return [member["inner"] for member in self.items(self.inner["items"])]
        if self.kind not in ("struct", "enum"):
            return [self.inner]
        variants = self.items(self.inner.get("variants", []))
        shapes = [variant["inner"]["variant"]["kind"] for variant in variants] if self.kind == "enum" else [self.inner["kind"]]
        return [field["inner"] for shape in shapes for field in self.items(field_ids(shape))]

    def signatures(self) -> list[Json]:
        """The JSON of the documented methods."""
        blocks = [block["inner"]["impl"] for block in self.items(self.inner.get("impls", []))]
        methods = [method for block in blocks if not block["trait"] for method in self.items(block["items"])]
        return [method["inner"] for method in methods if not has_attribute(method, "doc(hidden)")]


def documented(crate: Json, module: Json) -> Iterator[Place]:
    """Where the items are defined that the documentation of this module shows, also in its submodules."""
    for item in (crate["index"][str(number)] for number in module["inner"]["module"]["items"]):
        if has_attribute(item, "doc(hidden)"):
            continue
        if "module" in item["inner"]:
            yield from documented(crate, item)
        elif defined := crate["paths"].get(str(item["inner"].get("use", item)["id"])):
            yield tuple(defined["path"])


def member_lines(names: Names) -> list[tuple[str, str]]:
    """Each line, after the path of its type."""
    items: dict[Place, tuple[Json, Members]] = {}
    for crate, found in zip(names.crates, names.found, strict=True):
        for path, item in found:
            if item and not path.startswith(FORMAT_MODULES) and (defined := crate["paths"].get(str(item["id"]))):
                items[tuple(defined["path"])] = crate, Members(crate, names.public, path, item)
    top = next(crate for crate in names.crates if crate["index"][str(crate["root"])]["name"] == "scribe")
    shown = {place for place in documented(top, top["index"][str(top["root"])]) if place in items}
    promised = {place for place in items if place[0] not in ("scribe", *INNER_CRATES)}
    shown |= {place for place, (_, members) in items.items() if members.kind == "trait"}
    waiting = [*shown, *(met for place in shown for met in mentioned(items[place][0], items[place][1].signatures()))]
    while waiting:
        if (place := waiting.pop()) in items and place not in promised:
            promised.add(place)
            waiting.extend(mentioned(items[place][0], items[place][1].member_types()))
    types = (members for place in promised if (members := items[place][1]).kind in TYPES)
    return sorted((members.path, line) for members in types if (line := members.line()))
