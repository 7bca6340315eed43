"""Spells the types in rustdoc's JSON as a program outside the crate would."""

import re
from typing import Any

Json = dict[str, Any]

OWN_CRATES = (
    "scribe", "scribe_proof", "scribe_client", "scribe_convert", "scribe_store", "scribe_node", "scribe_audit", "scribe_http",
)  # fmt: skip
# rustdoc names the module that defines a type of another crate. That module is often private.
PUBLIC_PLACES = [
    (r"^(core|alloc)::", "std::"),
    (r"^std::(\w+)::.*::(\w+)$", r"std::\1::\2"),
    (r"^std::sync::(Atomic\w+)$", r"std::sync::atomic::\1"),
    (r"^(bytes|http|toml|clap_builder|serde_core|object_store|reqwest|openraft|jiff|indicatif|axum)::.*::(\w+)$", r"\1::\2"),
    (r"^(base64|parking_lot|prost|rustls|serde_json)::.*::(\w+)$", r"\1::\2"),
    (r"^openraft::(Raft(LogReader|LogStorage|SnapshotBuilder|StateMachine))$", r"openraft::storage::\1"),
    (r"^rcgen::(certificate|error)::", "rcgen::"),
    (r"^axum_core::", "axum::"),
    (r"^openraft::(\w+Of)$", r"openraft::type_config::alias::\1"),
    (r"^serde_core::", "serde::"),
    (r"^serde::DeserializeOwned", "serde::de::DeserializeOwned"),
    (r"^clap_builder::", "clap::"),
    (r"^futures_core::.*::(BoxFuture)$", r"futures::future::\1"),
    (r"^futures_core::.*::(\w+)$", r"futures::\1"),
    (r"^futures::BoxStream", "futures::stream::BoxStream"),
    (r"^tokio::sync::mpsc::.*::(\w+)$", r"tokio::sync::mpsc::\1"),
    (r"^tokio::(net|time)::.*::(\w+)$", r"tokio::\1::\2"),
    (r"^tokio::runtime::task::(join|error)::", "tokio::task::"),
    (r"^tokio::runtime::handle::", "tokio::runtime::"),
    (r"^tokio::sync::(notify|mutex|semaphore)::", "tokio::sync::"),
    (r"^tokio_util::sync::.*::", "tokio_util::sync::"),
]


class Unnameable(Exception):
    """A type without a public path."""


class Spelling:
    def __init__(self, paths: Json, public: dict[tuple[str, ...], str]) -> None:
        self.paths, self.public = paths, public
        # What `Self` stands for.
        self.own = "Self"
        # The crates of the paths that were spelled.
        self.crates: set[str] = set()

    def type(self, found: Json) -> str:
        kind, inner = next(iter(found.items()))
        if kind == "resolved_path":
            return self.path(inner)
        if kind in ("generic", "primitive"):
            return {"Self": self.own, "never": "_"}.get(inner, str(inner))
        if kind == "tuple":
            return f"({''.join(f'{self.type(part)},' for part in inner)})"
        if kind == "slice":
            return f"[{self.type(inner)}]"
        if kind == "array":
            return f"[{self.type(inner['type'])}; {inner['len']}]"
        if kind == "borrowed_ref":
            target = self.type(inner["type"])
            target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
            return f"&{inner['lifetime'] or ''}{' mut' if inner['is_mutable'] else ''} {target}"
        if kind == "impl_trait":
            return f"impl {self.bounds(inner)}"
        if kind == "dyn_trait":
            traits = [self.path(bound["trait"]) for bound in inner["traits"]]
            return "dyn " + " + ".join(traits + ([inner["lifetime"]] if inner["lifetime"] else []))
        if kind == "function_pointer":
            return "fn" + self.parenthesized([part for _, part in inner["sig"]["inputs"]], inner["sig"]["output"])
        if kind == "qualified_path" and inner["trait"]:
            return f"<{self.type(inner['self_type'])} as {self.path(inner['trait'])}>::{inner['name']}"
        raise Unnameable(kind)

    def path(self, found: Json) -> str:
        defined = self.paths.get(str(found["id"]), {}).get("path")
        if not defined or (defined[0] in OWN_CRATES and tuple(defined) not in self.public):
            raise Unnameable(found["path"])
        name = self.public.get(tuple(defined), "::".join(defined))
        for place, public in PUBLIC_PLACES:
            name = re.sub(place, public, name)
        self.crates.add(name.split("::")[0])
        return name + self.arguments(found["args"])

    def arguments(self, found: Json | None) -> str:
        if not found:
            return ""
        if call := found.get("parenthesized"):
            return self.parenthesized(call["inputs"], call["output"])
        given = found["angle_bracketed"]
        parts = [
            self.type(part["type"]) if "type" in part else part.get("lifetime") or part["const"]["expr"]
            for part in given["args"]
        ]
        parts += [f"{part['name']} = {self.type(part['binding']['equality']['type'])}" for part in given["constraints"]]
        return f"<{', '.join(parts)}>" if parts else ""

    def parenthesized(self, inputs: list[Json], output: Json | None) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def bounds(self, bounds: list[Json]) -> str:
        parts = []
        for bound in bounds:
            if trait := bound.get("trait_bound"):
                parts.append(("?" if trait["modifier"] == "maybe" else "") + self.path(trait["trait"]))
            elif "outlives" in bound:
                parts.append(bound["outlives"])
        return " + ".join(parts)

    def declared(self, all_generics: list[Json]) -> list[str]:
        """The generic parameters with their bounds, also those of `where`."""
        declared = []
        for generics in all_generics:
            more = [part["bound_predicate"] for part in generics["where_predicates"] if "bound_predicate" in part]
            for parameter in generics["params"]:
                name, (kind, inner) = parameter["name"], next(iter(parameter["kind"].items()))
                if kind == "const":
                    declared.append(f"const {name}: {self.type(inner['type'])}")
                elif kind == "lifetime":
                    declared.append(name)
                elif not inner["is_synthetic"]:
                    later = [bound for part in more if part["type"] == {"generic": name} for bound in part["bounds"]]
                    declared.append(f"{name}: {self.bounds(inner['bounds'] + later)}")
        return declared

    def applied(self, path: str, generics: Json) -> str:
        names = [parameter["name"] for parameter in generics["params"]]
        return f"{path}<{', '.join(names)}>" if names else path
