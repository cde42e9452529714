"""Prints the public API in a file of rustdoc's JSON: every item under its public path, with its types.

Types are named without their modules, and arguments not at all, so that moving or renaming what no program can name changes nothing.
Nothing depends on the module that defines an item. --without-hidden-members treats `#[doc(hidden)]` modules, impls, methods and fields
as private, and also such variants of a non-exhaustive enum.
"""

import json
import sys
from typing import Any

from merge import impl_types
from released_names import INTERNAL

# What the compiler implements and no program on a stable compiler can ask for, or what cargo-semver-checks is enough for.
UNSHOWN = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Unpin", "UnsafeUnpin", "UnwindSafe"}
WITHOUT_HIDDEN_MEMBERS = "--without-hidden-members" in sys.argv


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


def is_omitted(member: dict[str, Any]) -> bool:
    return WITHOUT_HIDDEN_MEMBERS and "doc(hidden)" in json.dumps(member["attrs"])


class Crate:
    def __init__(self, doc):
        self.index = {item["id"]: item for item in doc["index"].values()}
        self.definitions = doc["paths"]
        self.paths = {}
        self.foreign = {}
        self.walk(self.index[doc["root"]], ())

    def items(self, ids):
        return [self.index[one] for one in ids if one in self.index]

    def is_private(self, one: int) -> bool:
        item = self.index.get(one)
        return item is not None and item["crate_id"] == 0 and one not in self.paths and "type_alias" not in item["inner"]

    def walk(self, module, path):
        for item in self.items(module["inner"]["module"]["items"]):
            if item["visibility"] != "public":
                continue
            name = item["name"]
            if use := item["inner"].get("use"):
                name, item = use["name"], self.index.get(use["id"])
                if item is None or item["crate_id"] != 0:
                    crate, *within = self.definitions[str(use["id"])]["path"]
                    self.foreign[(*path, name)] = [f"use {name} = {'::'.join([crate, *within[-1:]])}"]
                    continue
                if use["is_glob"]:
                    self.walk(item, path)
                    continue
            if "module" in item["inner"]:
                if name != INTERNAL and not is_omitted(item):
                    self.walk(item, (*path, name))
            else:
                self.paths.setdefault(item["id"], set()).add((*path, name))

    def fields(self, shape):
        kind, it = variant(shape)
        if it is None:
            return ""
        ids = it if kind == "tuple" else it["fields"]
        public = [field for field in self.items(ids) if field["visibility"] in ("public", "default") and not is_omitted(field)]
        parts = [f"{field['name']}: " * (kind != "tuple") + show(field["inner"]["struct_field"]) for field in public]
        parts += [".."] * (len(public) < len(ids) or (kind != "tuple" and it["has_stripped_fields"]))
        return f"({listed(parts)})" if kind == "tuple" else f" {{ {listed(parts)} }}"

    def members(self, ids):
        return [line for item in self.items(ids) for line in self.lines(item, item["name"])]

    def implemented(self, ids):
        traits, members = set(), []
        for block in self.items(ids):
            if is_omitted(block):
                continue
            it = block["inner"]["impl"]
            if it["trait"] is None:
                public = (item for item in self.items(it["items"]) if item["visibility"] == "public")
                members += self.members(item["id"] for item in public if not is_omitted(item))
                continue
            # No program can use an impl whose trait or types it cannot name.
            is_private = any(map(self.is_private, (it["trait"]["id"], *impl_types(it))))
            # Nearly everything is Send and Sync, so only the exceptions are written.
            is_usual = it["is_synthetic"] and not it["is_negative"]
            if not (is_private or is_usual or it["blanket_impl"] or named(it["trait"]) in UNSHOWN):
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
                # A hidden variant of an exhaustive enum would still break a match.
                variants = [one for one in it["variants"] if "non_exhaustive" not in item["attrs"] or not is_omitted(self.index[one])]
                head, below = f"enum {name}{generics(it)}", self.members(variants) + self.implemented(it["impls"])
            case "variant":
                head = name + self.fields(it["kind"])
            case "trait":
                # A hidden method without a default would still break an implementation.
                hidden = {one["id"] for one in self.items(it["items"]) if is_omitted(one) and one["inner"].get("function", {}).get("has_body")}
                head = f"trait {name}{generics(it)}{bounds(it['bounds'], ': ')}"
                below = sorted(self.members(one for one in it["items"] if one not in hidden))
            case _:
                head = f"{kind} {name}"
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
    text = "\n".join(Crate(json.load(sys.stdin)).text()).lstrip()
    # A first private field changes nothing for a struct that programs could not build or match in full anyway.
    print(text.replace(", .. } #[non_exhaustive]", " } #[non_exhaustive]") if WITHOUT_HIDDEN_MEMBERS else text)
