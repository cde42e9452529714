"""Merges the rustdoc JSON of an implementation crate into that of its facade.

rustdoc's JSON names an item that is re-exported from another crate, but does not describe it. After the merge, the
implementation crate is like a private module of the facade: only what the facade re-exports has a public path.
"""

import sys
from collections.abc import Callable, Iterator
from typing import Any

Json = dict[str, Any]
LOCAL_CRATE = 0


def map_ids(value: Any, new_id: Callable[[int], int]) -> Any:
    """Replaces the IDs in an item's `id`, `inner` or `visibility`, where every integer is an ID."""
    if isinstance(value, dict):
        return {key: map_ids(one, new_id) for key, one in value.items()}
    if isinstance(value, list):
        return [map_ids(one, new_id) for one in value]
    return new_id(value) if type(value) is int else value


def definition(entry: Json) -> tuple[str, ...]:
    """Identifies an entry of `paths` across crates, whose IDs are unrelated."""
    return (entry["kind"], *entry["path"])


def crate_name(doc: Json) -> str:
    return str(doc["index"][str(doc["root"])]["name"])


def append(facade: Json, part: Json) -> None:
    """Copies the items of `part` into `facade`, under unused IDs."""
    ids = [int(key) for key in facade["paths"]]

    def record(one: int) -> int:
        ids.append(one)
        return one

    # An item may also refer to stripped items, which are in neither table.
    map_ids([[item["id"], item["inner"], item["visibility"]] for item in facade["index"].values()], record)
    offset = max(ids) + 1

    known = {crate["name"]: int(key) for key, crate in facade["external_crates"].items()}
    crate_ids = {LOCAL_CRATE: LOCAL_CRATE}
    for key, crate in part["external_crates"].items():
        crate_id = known.setdefault(crate["name"], max(map(int, facade["external_crates"])) + 1)
        facade["external_crates"].setdefault(str(crate_id), crate)
        crate_ids[int(key)] = crate_id

    for key, entry in part["paths"].items():
        facade["paths"][str(int(key) + offset)] = entry | {"crate_id": crate_ids[entry["crate_id"]]}
    for item in part["index"].values():
        moved = renumbered(item, lambda one: one + offset) | {"crate_id": crate_ids[item["crate_id"]]}
        facade["index"][str(moved["id"])] = moved
    root = facade["index"][str(part["root"] + offset)]
    root["visibility"] = "crate"
    root["inner"]["module"]["is_crate"] = False


def renumbered(item: Json, new_id: Callable[[int], int]) -> Json:
    return item | {field: map_ids(item[field], new_id) for field in ("id", "inner", "visibility")}


def resolve_references(doc: Json) -> None:
    """Gives each definition one ID: that of its description, if any of the merged crates has one."""
    canonical: dict[tuple[str, ...], int] = {}
    for key in sorted(doc["paths"], key=lambda key: (key not in doc["index"], int(key))):
        canonical.setdefault(definition(doc["paths"][key]), int(key))
    target = {int(key): canonical[definition(entry)] for key, entry in doc["paths"].items() if key not in doc["index"]}
    doc["index"] = {key: renumbered(item, lambda one: target.get(one, one)) for key, item in doc["index"].items()}
    doc["paths"] = {key: entry for key, entry in doc["paths"].items() if target.get(int(key), int(key)) == int(key)}


def impl_types(impl: Json) -> Iterator[int]:
    """Yields the types under which rustdoc lists a trait impl: the implementing type, and the trait's arguments."""
    arguments = (impl["trait"]["args"] or {}).get("angle_bracketed", {}).get("args", [])
    for one in impl["for"], *(argument["type"] for argument in arguments if "type" in argument):
        referent = one["borrowed_ref"]["type"] if "borrowed_ref" in one else one
        if "resolved_path" in referent:
            yield referent["resolved_path"]["id"]


def link_impls(doc: Json) -> None:
    """Lists each trait impl under its types and its trait, which another of the merged crates may define."""
    for item in doc["index"].values():
        impl = item["inner"].get("impl")
        if not impl or not impl["trait"] or impl["blanket_impl"] or item["crate_id"] != LOCAL_CRATE:
            continue
        for owner in impl["trait"]["id"], *impl_types(impl):
            for it in doc["index"].get(str(owner), {}).get("inner", {}).values():
                listed = it.get("impls", it.get("implementations"))
                if listed is not None and item["id"] not in listed:
                    listed.append(item["id"])


def merge(facade: Json, parts: list[Json]) -> None:
    """Merges implementation crates, which may depend on each other, into `facade`."""
    for part in parts:
        append(facade, part)
    resolve_references(facade)
    link_impls(facade)
    names = {crate_name(part) for part in parts}
    for item in facade["index"].values():
        target = str(item["inner"].get("use", {}).get("id"))
        entry = facade["paths"].get(target)
        if entry and entry["path"][0] in names and target not in facade["index"]:
            sys.exit(f"no description of the re-exported {'::'.join(entry['path'])}; extend .ci/api/merge.py")
