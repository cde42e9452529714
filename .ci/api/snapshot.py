"""Writes a snapshot of each of the users' crates into a folder: every public item under its path, with its types.

Reads `cargo metadata` on standard input, and rustdoc's JSON from the target folder. Types are named without their
modules, and arguments not at all, so that moving or renaming what no program can name changes nothing.
"""

import json
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any
ItemPath = tuple[str, ...]

# The packages for users, with the names of their snapshots.
USERS_CRATES = {
    "quorate-client": "client",
    "quorate-committee": "committee",
    "quorate-core": "mpc-core",
    "quorate-policy": "policy",
    "quorate-proto": "proto",
    "quorate-tls": "tls",
    "quorate-wallet-client": "wallet-client",
    "quorate-wallet-server": "wallet-server",
}
# Traits that the compiler implements, and that programs hardly rely on.
UNSHOWN = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Unpin", "UnsafeUnpin", "UnwindSafe"}


def variant(value: Json) -> tuple[str, Json]:
    """The name and the content of a value of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def listed(parts: Iterable[str], before: str = "", after: str = "", between: str = ", ") -> str:
    text = between.join(parts)
    return before + text + after if text else ""


def named(path: Json) -> str:
    return str(path["path"]).split("::")[-1] + show(path["args"])


def bounds(values: Json, before: str = "") -> str:
    return listed(map(show, values), before, between=" + ")


def call(inputs: Iterable[str], output: Json) -> str:
    return f"({listed(inputs)})" + (f" -> {show(output)}" if output else "")


def show(value: Json) -> str:
    """A type, a bound, or the arguments of either."""
    if value is None:
        return ""
    kind, it = variant(value)
    match kind:
        case "generic" | "primitive" | "lifetime" | "outlives" | "param":
            return str(it)
        case "type":
            return show(it)
        case "const":
            return str(it["expr"])
        case "resolved_path":
            return named(it)
        case "tuple":
            return f"({listed(map(show, it))})"
        case "slice":
            return f"[{show(it)}]"
        case "array":
            return f"[{show(it['type'])}; {it['len']}]"
        case "borrowed_ref":
            mutability = "mut " if it["is_mutable"] else ""
            return "&" + listed([it["lifetime"] or ""], after=" ") + mutability + show(it["type"])
        case "impl_trait":
            return bounds(it, "impl ")
        case "dyn_trait":
            return listed((named(one["trait"]) for one in it["traits"]), "dyn ", between=" + ")
        case "qualified_path":
            return f"{show(it['self_type'])}::{it['name']}"
        case "function_pointer":
            return "fn" + signature(it["sig"])
        case "angle_bracketed":
            constraints = [one["name"] + show(one["binding"]) for one in it["constraints"]]
            return listed([*map(show, it["args"]), *constraints], "<", ">")
        case "parenthesized":
            return call(map(show, it["inputs"]), it["output"])
        case "equality":
            return f" = {show(it)}"
        case "constraint":
            return bounds(it, ": ")
        case "trait_bound":
            return ("?" if it["modifier"] == "maybe" else "") + named(it["trait"])
        case "use":
            return f"use<{listed(map(show, it))}>"
        case "bound_predicate":
            return show(it["type"]) + bounds(it["bounds"], ": ")
        case "lifetime_predicate":
            return str(it["lifetime"]) + listed(it["outlives"], ": ", between=" + ")
    raise ValueError(f"no text for {value}")


def signature(sig: Json) -> str:
    inputs = [show(of).replace("Self", "self") if name == "self" else show(of) for name, of in sig["inputs"]]
    return call(inputs, sig["output"])


def generics(it: Json) -> str:
    params = [(one["name"], variant(one["kind"])[1]) for one in it["generics"]["params"]]
    own = [name + bounds(of.get("bounds", []), ": ") for name, of in params if not of.get("is_synthetic")]
    return listed(own + [show(one) for one in it["generics"]["where_predicates"]], "<", ">")


def impl_types(impl: Json) -> Iterator[int]:
    """Yields the types under which rustdoc lists a trait impl: the implementing type, and the trait's arguments."""
    arguments = (impl["trait"]["args"] or {}).get("angle_bracketed", {}).get("args", [])
    for one in impl["for"], *(argument["type"] for argument in arguments if "type" in argument):
        referent = one["borrowed_ref"]["type"] if "borrowed_ref" in one else one
        if "resolved_path" in referent:
            yield referent["resolved_path"]["id"]


class Crate:
    def __init__(self, doc: Json, crate_names: dict[str, str]) -> None:
        self.index = {item["id"]: item for item in doc["index"].values()}
        self.definitions = doc["paths"]
        self.crate_names = crate_names
        self.paths: dict[int, set[ItemPath]] = {}
        self.foreign: dict[ItemPath, list[str]] = {}
        self.walk(self.index[doc["root"]], ())

    def items(self, ids: Iterable[int]) -> list[Json]:
        return [self.index[one] for one in ids if one in self.index]

    def is_private(self, one: int) -> bool:
        item = self.index.get(one)
        if item is None or item["crate_id"] != 0:
            return False
        return one not in self.paths and "type_alias" not in item["inner"]

    def walk(self, module: Json, path: ItemPath) -> None:
        for item in self.items(module["inner"]["module"]["items"]):
            if item["visibility"] != "public":
                continue
            name = item["name"]
            if use := item["inner"].get("use"):
                name, item = use["name"], self.index.get(use["id"])
                if item is None or item["crate_id"] != 0:
                    crate, *within = self.definitions[str(use["id"])]["path"]
                    crate = self.crate_names.get(crate, crate)
                    self.foreign[(*path, name)] = [f"use {name} = {'::'.join([crate, *within[-1:]])}"]
                    continue
                if use["is_glob"]:
                    self.walk(item, path)
                    continue
            if "module" in item["inner"]:
                self.walk(item, (*path, name))
            else:
                self.paths.setdefault(item["id"], set()).add((*path, name))

    def fields(self, shape: Json) -> str:
        kind, it = variant(shape)
        if it is None:
            return ""
        ids = it if kind == "tuple" else it["fields"]
        public = [field for field in self.items(ids) if field["visibility"] in ("public", "default")]
        parts = [f"{field['name']}: " * (kind != "tuple") + show(field["inner"]["struct_field"]) for field in public]
        parts += [".."] * (len(public) < len(ids) or (kind != "tuple" and it["has_stripped_fields"]))
        return f"({listed(parts)})" if kind == "tuple" else f" {{ {listed(parts)} }}"

    def members(self, ids: Iterable[int]) -> list[str]:
        return [line for item in self.items(ids) for line in self.lines(item, item["name"])]

    def implemented(self, ids: Iterable[int]) -> list[str]:
        traits = set()
        members = []
        for block in self.items(ids):
            it = block["inner"]["impl"]
            if it["trait"] is None:
                public = (item for item in self.items(it["items"]) if item["visibility"] == "public")
                members += self.members(item["id"] for item in public)
                continue
            # No program can use an impl whose trait or types it cannot name.
            is_private = any(map(self.is_private, (it["trait"]["id"], *impl_types(it))))
            # Nearly everything is Send and Sync, so only the exceptions are written.
            is_usual = it["is_synthetic"] and not it["is_negative"]
            if not (is_private or is_usual or it["blanket_impl"] or named(it["trait"]) in UNSHOWN):
                types = self.members(item["id"] for item in self.items(it["items"]) if "assoc_type" in item["inner"])
                traits.add("!" * it["is_negative"] + named(it["trait"]) + listed(types, " { ", " }"))
        return [listed(sorted(traits), "impl ")] * bool(traits) + sorted(members)

    def lines(self, item: Json, name: str) -> list[str]:
        kind, it = variant(item["inner"])
        below = []
        match kind:
            case "function":
                head = "const " * it["header"]["is_const"] + "async " * it["header"]["is_async"]
                head += f"fn {name}{generics(it)}{signature(it['sig'])}" + ";" * (not it["has_body"])
            case "constant" | "assoc_const" | "static":
                head = f"{'static' if kind == 'static' else 'const'} {name}: {show(it['type'])}"
            case "type_alias" | "assoc_type":
                head = f"type {name}{generics(it)}" + bounds(it.get("bounds", []), ": ")
                head += listed([show(it["type"])], " = ")
            case "struct":
                head, below = f"struct {name}{generics(it)}{self.fields(it['kind'])}", self.implemented(it["impls"])
            case "enum":
                head = f"enum {name}{generics(it)}"
                below = self.members(it["variants"]) + self.implemented(it["impls"])
            case "variant":
                head = name + self.fields(it["kind"])
            case "trait":
                head = f"trait {name}{generics(it)}{bounds(it['bounds'], ': ')}"
                below = sorted(self.members(it["items"]))
            case _:
                head = f"{kind} {name}"
        return [head + " #[non_exhaustive]" * ("non_exhaustive" in item["attrs"]), *("  " + line for line in below)]

    def text(self) -> Iterator[str]:
        entries = dict(self.foreign)
        for one, paths in self.paths.items():
            item = self.index[one]
            first, *others = sorted(paths, key=lambda path: (path[-1] != item["name"], -len(path), path))
            entries[first] = self.lines(item, first[-1])
            entries.update({path: [f"use {path[-1]} = {'::'.join(first)}"] for path in others})
        module: ItemPath = ()
        for path in sorted(entries, key=lambda path: (path[:-1], path[-1])):
            if path[:-1] != module:
                module = path[:-1]
                yield f"\nmod {'::'.join(module)}"
            yield from entries[path]


def main(snapshots: Path) -> None:
    workspace = json.load(sys.stdin)
    names = {
        target["name"]: USERS_CRATES[package["name"]]
        for package in workspace["packages"]
        for target in package["targets"]
        if target["kind"] == ["lib"] and package["name"] in USERS_CRATES
    }
    crate_names = {library: name.replace("-", "_") for library, name in names.items()}

    for library, name in names.items():
        doc = json.loads(Path(workspace["target_directory"], "doc", f"{library}.json").read_bytes())
        text = "\n".join(Crate(doc, crate_names).text())
        (snapshots / f"{name}.txt").write_text(text.lstrip() + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
