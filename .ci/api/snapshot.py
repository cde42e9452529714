"""Prints the public API in a file of rustdoc's JSON: every item under its public path, with its types.

Types are named without their modules, and arguments not at all, so that moving or renaming what no program can name changes nothing.
With --complete it adds the details that matter to cargo-semver-checks but would clutter a snapshot.
"""

import json
import sys
from typing import Any

# What the compiler implements and no program on a stable compiler can ask for, or what cargo-semver-checks is enough for.
UNSHOWN = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Unpin", "UnsafeUnpin", "UnwindSafe"}
COMPLETE = "--complete" in sys.argv
# Modules of this name hold what the workspace's crates need from each other. They are not public API.
INTERNAL = "internal"


def variant(value):
    """The name and the content of a value of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def listed(parts, before="", after="", between=", "):
    text = between.join(parts)
    return before + text + after if text else ""


def named(path):
    return path["path"].split("::")[-1] + show(path["args"])


def bounds(values, before=""):
    return listed(map(show, values), before, between=" + ")


def call(inputs, output):
    return f"({listed(inputs)})" + (f" -> {show(output)}" if output else "")


def show(value):
    """A type, a bound, or the arguments of either."""
    if value is None:
        return ""
    kind, it = variant(value)
    match kind:
        case "generic" | "primitive" | "lifetime" | "outlives" | "param":
            return it
        case "type":
            return show(it)
        case "const":
            return it["expr"]
        case "resolved_path":
            return named(it)
        case "tuple":
            return f"({listed(map(show, it))})"
        case "slice":
            return f"[{show(it)}]"
        case "array":
            return f"[{show(it['type'])}; {it['len']}]"
        case "borrowed_ref":
            return "&" + listed([it["lifetime"] or ""], after=" ") + "mut " * it["is_mutable"] + show(it["type"])
        case "impl_trait":
            return bounds(it, "impl ")
        case "dyn_trait":
            return listed((named(one["trait"]) for one in it["traits"]), "dyn ", between=" + ")
        case "qualified_path":
            return f"{show(it['self_type'])}::{it['name']}"
        case "function_pointer":
            return "fn" + signature(it["sig"])
        case "angle_bracketed":
            return listed([*map(show, it["args"]), *(one["name"] + show(one["binding"]) for one in it["constraints"])], "<", ">")
        case "parenthesized":
            return call(map(show, it["inputs"]), it["output"])
        case "equality":
            return f" = {show(it)}"
        case "constraint":
            return bounds(it, ": ")
        case "trait_bound":
            return "?" * (it["modifier"] == "maybe") + named(it["trait"])
        case "use":
            return f"use<{listed(map(show, it))}>"
        case "bound_predicate":
            return show(it["type"]) + bounds(it["bounds"], ": ")
        case "lifetime_predicate":
            return it["lifetime"] + listed(it["outlives"], ": ", between=" + ")
    raise ValueError(f"no text for {value}")


def signature(sig):
    return call((show(of).replace("Self", "self") if name == "self" else show(of) for name, of in sig["inputs"]), sig["output"])


def generics(it):
    params = [(one["name"], variant(one["kind"])[1]) for one in it["generics"]["params"]]
    own = [name + bounds(of.get("bounds", []), ": ") for name, of in params if not of.get("is_synthetic")]
    return listed(own + [show(one) for one in it["generics"]["where_predicates"]], "<", ">")


def details(item: dict[str, Any]) -> str:
    """Returns an item's attributes, deprecation, discriminant, calling convention and the like."""
    kind, it = variant(item["inner"])
    keys = ("discriminant", "header", "is_dyn_compatible", "is_mutable", "is_unsafe")
    flags = {key: it[key] for key in keys if key in it} if isinstance(it, dict) else {}
    if kind == "assoc_const":
        flags["has_default"] = it["value"] is not None
    # Unparsed attributes may contain source positions.
    attributes = [one for one in item["attrs"] if variant(one)[0] != "other"]
    return json.dumps([kind, flags, attributes, item["deprecation"]], sort_keys=True)


def hidden_items(doc: dict[str, Any]) -> list[str]:
    """Names every `#[doc(hidden)]` item, including modules, re-exports, fields and impl blocks."""
    items = doc["index"].values()
    # Derives hide their own items, also those of private types.
    derived = {one for item in items if "automatically_derived" in item["attrs"] for one in (item["id"], *item["inner"]["impl"]["items"])}
    hidden = (item for item in items if "doc(hidden)" in json.dumps(item["attrs"]) and item["id"] not in derived and item["name"] != "_")
    return sorted(f"hidden {variant(item['inner'])[0]} {item['name']}" for item in hidden)


class Crate:
    def __init__(self, doc):
        self.index = {item["id"]: item for item in doc["index"].values()}
        self.paths = {}
        self.foreign = {}
        self.walk(self.index[doc["root"]], ())

    def items(self, ids):
        return [self.index[one] for one in ids if one in self.index]

    def walk(self, module, path):
        for item in self.items(module["inner"]["module"]["items"]):
            if item["visibility"] != "public":
                continue
            name = item["name"]
            if use := item["inner"].get("use"):
                name, item = use["name"], self.index.get(use["id"])
                if item is None or item["crate_id"] != 0:
                    # Releases import the workspace's crates under shorter names.
                    source = use["source"].replace("quorate_core::", "mpc_core::").removeprefix("quorate_")
                    self.foreign[(*path, name)] = [f"use {name} = {source}"]
                    continue
                if use["is_glob"]:
                    self.walk(item, path)
                    continue
            if "module" in item["inner"]:
                if name != INTERNAL:
                    self.walk(item, (*path, name))
            else:
                self.paths.setdefault(item["id"], []).append((*path, name))

    def fields(self, shape):
        kind, it = variant(shape)
        if it is None:
            return ""
        ids = it if kind == "tuple" else it["fields"]
        public = [field for field in self.items(ids) if field["visibility"] in ("public", "default")]
        parts = [f"{field['name']}: " * (kind != "tuple" or COMPLETE) + show(field["inner"]["struct_field"]) for field in public]
        parts += [".."] * (len(public) < len(ids) or (kind != "tuple" and it["has_stripped_fields"]))
        return f"({listed(parts)})" if kind == "tuple" else f" {{ {listed(parts)} }}"

    def members(self, ids):
        return [line for item in self.items(ids) for line in self.lines(item, item["name"])]

    def implemented(self, ids):
        traits, members = set(), []
        for it in (item["inner"]["impl"] for item in self.items(ids)):
            if it["trait"] is None:
                members += self.members(item["id"] for item in self.items(it["items"]) if item["visibility"] == "public")
                continue
            own = self.index.get(it["trait"]["id"])
            is_private = own and own["crate_id"] == 0 and own["id"] not in self.paths
            # Nearly everything is Send and Sync, so only the exceptions are written.
            is_usual = it["is_synthetic"] and not it["is_negative"]
            # rustdoc also lists what private types implement with this one as an argument.
            subject = self.index.get(it["for"].get("resolved_path", {}).get("id"))
            is_private = is_private or (subject and subject["id"] not in self.paths)
            if not (is_private or is_usual or it["blanket_impl"] or (named(it["trait"]) in UNSHOWN and not COMPLETE)):
                types = self.members(item["id"] for item in self.items(it["items"]) if "assoc_type" in item["inner"])
                traits.add("!" * it["is_negative"] + named(it["trait"]) + listed(types, " { ", " }"))
        return [listed(sorted(traits), "impl ")] * bool(traits) + sorted(members)

    def lines(self, item, name):
        kind, it = variant(item["inner"])
        below = []
        match kind:
            case "function":
                head = "const " * it["header"]["is_const"] + "async " * it["header"]["is_async"]
                head += f"fn {name}{generics(it)}{signature(it['sig'])}" + ";" * (not it["has_body"])
            case "constant" | "assoc_const" | "static":
                head = f"{'static' if kind == 'static' else 'const'} {name}: {show(it['type'])}"
            case "type_alias" | "assoc_type":
                head = f"type {name}{generics(it)}" + bounds(it.get("bounds", []), ": ") + listed([show(it["type"])], " = ")
            case "struct":
                head, below = f"struct {name}{generics(it)}{self.fields(it['kind'])}", self.implemented(it["impls"])
            case "enum":
                head, below = f"enum {name}{generics(it)}", self.members(it["variants"]) + self.implemented(it["impls"])
            case "variant":
                head = name + self.fields(it["kind"])
            case "trait":
                head, below = f"trait {name}{generics(it)}{bounds(it['bounds'], ': ')}", sorted(self.members(it["items"]))
            case _:
                head = f"{kind} {name}"
        if COMPLETE:
            head += " " + details(item)
        return [head + " #[non_exhaustive]" * ("non_exhaustive" in item["attrs"]), *("  " + line for line in below)]

    def text(self):
        entries = dict(self.foreign)
        for one, paths in self.paths.items():
            item = self.index[one]
            first, *others = sorted(paths, key=lambda path: (path[-1] != item["name"], -len(path), path))
            entries[first] = self.lines(item, first[-1])
            entries.update({path: [f"use {path[-1]} = {'::'.join(first)}"] for path in others})
        module = ()
        for path in sorted(entries, key=lambda path: (path[:-1], path[-1])):
            if path[:-1] != module:
                module = path[:-1]
                yield f"\nmod {'::'.join(module)}"
            yield from entries[path]


if __name__ == "__main__":
    document = json.load(sys.stdin)
    print("\n".join([*Crate(document).text(), *(hidden_items(document) if COMPLETE else [])]).lstrip())
