"""Finds the public names in rustdoc's JSON, and makes one line of Rust for each."""

import json
import re
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from spelling import Json, Spelling, Unnameable

# A program names their modules as parts of `scribe`.
INNER_CRATES = ("scribe_store", "scribe_node", "scribe_audit", "scribe_http")
# No program reaches these modules through a package.
UNPROMISED = ("internal", "fuzzing")
TYPES = ("struct", "enum", "trait", "type_alias")
# The traits that the compiler implements and that we promise. Any private field can take the others away.
AUTO_TRAITS = {"Send", "Sync"}
# Implementations that no program can name in a bound, or should.
UNPROMISED_TRAITS = {"ComposeSchema", "Drop", "StructuralPartialEq", "TrivialClone"}


class Names:
    """The public items of some crates, each with all of its paths."""

    def __init__(self, files: list[Path]) -> None:
        self.crates: list[Json] = [json.loads(file.read_text()) for file in files]
        # The place where an item is defined, which may be private, and its shortest public path.
        self.public: dict[tuple[str, ...], str] = {}
        # The crates whose types and traits the signature behind each line names. `lines` fills it.
        self.crates_named: dict[str, set[str]] = {}
        self.found = [list(self.walk(crate)) for crate in self.crates]

    def walk(self, crate: Json) -> Iterator[tuple[str, Json | None]]:
        """Each public path. Its item comes with the first one, if it is of this crate."""
        index, seen = crate["index"], set()
        root = index[str(crate["root"])]
        modules = deque([("scribe" if root["name"] in INNER_CRATES else root["name"], root)])
        while modules:
            prefix, module = modules.popleft()
            for number in module["inner"]["module"]["items"]:
                item = index[str(number)]
                name, used = item["name"], item["inner"].get("use")
                if used:
                    name, item = used["name"], index.get(str(used["id"]))
                    if used["is_glob"]:
                        modules.extend([(prefix, item)] if item and "module" in item["inner"] else [])
                        continue
                path = f"{prefix}::{name}"
                if name in UNPROMISED:
                    continue
                if item is None or item["id"] in seen:
                    yield path, None
                    continue
                seen.add(item["id"])
                if "module" in item["inner"]:
                    modules.append((path, item))
                if defined := crate["paths"].get(str(item["id"])):
                    self.public.setdefault(tuple(defined["path"]), path)
                yield path, item

    def lines(self) -> list[tuple[str, str]]:
        """Each line, after the path that it uses."""
        lines = set()
        for crate, found in zip(self.crates, self.found, strict=True):
            for path, item in found:
                lines.add((path, f"use {path} as _;"))
                if item:
                    checks = Checks(crate, self.public, path, item)
                    for member, line in checks.all():
                        lines.add((member, line))
                        self.crates_named[line], checks.spell.crates = checks.spell.crates, set()
        return sorted(lines)


class Checks:
    """The lines for one item: its members, its signatures, and the traits that it implements."""

    def __init__(self, crate: Json, public: dict[tuple[str, ...], str], path: str, item: Json) -> None:
        self.index: Json = crate["index"]
        self.path, self.item = path, item
        self.spell = Spelling(crate["paths"], public)
        self.kind, self.inner = next(iter(item["inner"].items()))

    def all(self) -> Iterator[tuple[str, str]]:
        if self.kind == "function":
            yield self.path, self.call(self.path, self.inner, [])
        if self.kind in ("constant", "static"):
            yield self.path, check([], "", f"let _: &{self.typed(self.inner['type'])} = &{self.path};")
        if self.kind not in TYPES:
            return
        generics = self.inner["generics"]
        own = self.spell.applied(self.path, generics)
        if self.kind == "struct":
            shape = self.inner["kind"]
            fields = [] if shape == "unit" else shape.get("tuple") or shape.get("plain", {}).get("fields", [])
            for field in self.items(fields):
                body = f"let _: &{self.typed(field['inner']['struct_field'])} = &it.{field['name']};"
                yield f"{self.path}::{field['name']}", check(self.spell.declared([generics]), f"it: &{own}", body)
        for variant in self.items(self.inner.get("variants", [])):
            path = f"{self.path}::{variant['name']}"
            yield path, check(self.spell.declared([generics]), f"it: &{own}", self.pattern(path, variant))
        for member in self.items(self.inner.get("items", [])):
            if "function" in member["inner"]:
                self.spell.own = "It"
                function = member["inner"]["function"]
                yield f"{self.path}::{member['name']}", self.call(f"<It as {own}>::{member['name']}", function, [generics], own)
        for block in self.items(self.inner.get("impls", [])):
            yield from self.block(block["inner"]["impl"], is_generic=bool(generics["params"]))

    def items(self, numbers: list[Any]) -> list[Json]:
        return [self.index[str(number)] for number in numbers if str(number) in self.index]

    def typed(self, found: Json) -> str:
        """A type, or `_` if a program cannot name it."""
        try:
            return self.spell.type(found)
        except Unnameable:
            return "_"

    def pattern(self, path: str, variant: Json) -> str:
        shape = variant["inner"]["variant"]["kind"]
        fields = [] if shape == "plain" else self.items(shape.get("tuple") or shape.get("struct", {}).get("fields", []))
        bound = "".join(f"{field['name']}: f{at}, " for at, field in enumerate(fields))
        typed = "".join(f"let _: &{self.typed(field['inner']['struct_field'])} = f{at}; " for at, field in enumerate(fields))
        return f"if let {path} {{ {bound}.. }} = it {{ {typed}}}"

    def block(self, block: Json, is_generic: bool) -> Iterator[tuple[str, str]]:
        if block["blanket_impl"] or block["is_negative"]:
            return
        if trait := block["trait"]:
            name = trait["path"].split("::")[-1]
            if not is_generic and (name in AUTO_TRAITS if block["is_synthetic"] else name not in UNPROMISED_TRAITS):
                yield from self.implemented(block)
            return
        own = self.spell.own = self.spell.type(block["for"])
        for member in self.items(block["items"]):
            path, inner = f"<{own}>::{member['name']}", member["inner"]
            if "function" in inner:
                yield f"{self.path}::{member['name']}", self.call(path, inner["function"], [block["generics"]])
            if "assoc_const" in inner:
                body = f"let _: {self.typed(inner['assoc_const']['type'])} = {path};"
                yield f"{self.path}::{member['name']}", check(self.spell.declared([block["generics"]]), "", body)

    def implemented(self, block: Json) -> Iterator[tuple[str, str]]:
        """A bound that only this implementation satisfies, unless it has type parameters or a program cannot name it."""
        parameters = block["generics"]["params"]
        if any("lifetime" not in parameter["kind"] for parameter in parameters):
            return
        try:
            trait, own = self.spell.path(block["trait"]), self.spell.type(block["for"])
        except Unnameable:
            return
        lifetimes = [parameter["name"] for parameter in parameters]
        if "& " in trait:
            trait, lifetimes = trait.replace("& ", "&'any "), [*lifetimes, "'any"]
        bound = f"for<{', '.join(lifetimes)}> {trait}" if lifetimes else trait
        yield self.path, check([], "", f"fn has<T: {bound}>() {{}} has::<{own}>();")

    def call(self, path: str, function: Json, outer: list[Json], trait: str | None = None) -> str:
        """A function with the same parameters that calls this one."""
        try:
            generics = self.spell.declared([*outer, function["generics"]]) + ([f"It: {trait}"] if trait else [])
            inputs = [self.spell.type(found) for _, found in function["sig"]["inputs"]]
        except Unnameable:
            return check([], "", f"let _ = {path};")
        output = self.typed(function["sig"]["output"]) if function["sig"]["output"] else "()"
        # The compiler cannot infer a constant that the signature does not use.
        own = [parameter for parameter in function["generics"]["params"] if "const" in parameter["kind"]]
        if any(not re.search(rf"\b{parameter['name']}\b", " ".join([*inputs, output])) for parameter in own):
            path += f"::<{', '.join(parameter['name'] for parameter in own)}>"
        awaited = ".await" if function["header"]["is_async"] else ""
        arguments = ", ".join(f"a{at}" for at in range(len(inputs)))
        body = f"let _: {'_' if 'impl ' in output else output} = {path}({arguments}){awaited};"
        parameters = ", ".join(f"a{at}: {found}" for at, found in enumerate(inputs))
        return check(generics, parameters, body, "async " if awaited else "")


def check(generics: list[str], parameters: str, body: str, prefix: str = "") -> str:
    """A function that is compiled and never called."""
    ordered = sorted(generics, key=lambda generic: not generic.startswith("'"))
    declared = f"<{', '.join(ordered)}>" if ordered else ""
    return f"const _: () = {{ {prefix}fn f{declared}({parameters}) {{ {body} }} }};"
