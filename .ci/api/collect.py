"""Copies rustdoc's JSON of every library into a folder, small enough to check in. Reads `cargo metadata` on standard input.

A library is called by its folder there, which has not changed between releases as the names of packages have.
"""

import json
import sys
from pathlib import Path

from merge import Json, merge
from released_names import use_released_names

# The folder of each implementation crate's facade. Such a crate has no API of its own: what its facade re-exports is the facade's API.
FACADES = {
    "quorate_node_state": "signer-node",
    "quorate_coordinator_store": "coordinator",
    "quorate_coordinator_engine": "coordinator",
    "quorate_coordinator_web": "coordinator",
}
# Packages whose libraries no external program uses.
WITHOUT_API = {
    "all-chains",
    "benches",
    "quickstart",
    "quorate-cluster-testkit",
    "quorate-file-guard",
    "quorate-fuzz",
    "quorate-net",
    "quorate-node-cli",
    "quorate-testkit",
}


def ids_in(value):
    if isinstance(value, dict):
        if "id" in value:
            yield str(value["id"])
        value = list(value.values())
    if isinstance(value, list):
        for one in value:
            yield from ids_in(one)


def shrink(doc):
    """Leaves out prose, the paths of this machine, and what foreign crates implement for every type."""
    index = {key: item for key, item in doc["index"].items() if not is_blanket(item)}
    for item in index.values():
        # Traces of `cfg` attributes contain source paths.
        item.update(docs=None, links={}, attrs=[attr for attr in item["attrs"] if "span: /" not in str(attr)])
        if item["span"] and Path(item["span"]["filename"]).is_absolute():
            item["span"] = None
        for kind, field in ("struct", "impls"), ("enum", "impls"), ("trait", "implementations"):
            if it := item["inner"].get(kind):
                it[field] = [one for one in it[field] if str(one) in index]
    used = set(ids_in(list(index.values())))
    # cargo-semver-checks looks up the language's own traits, used or not.
    used.update(key for key, path in doc["paths"].items() if path["kind"] == "trait" and path["path"][0] == "core")
    doc.update(index=index, paths={key: path for key, path in doc["paths"].items() if key in used})
    for crate in doc["external_crates"].values():
        crate.update(path="", html_root_url=None)


def is_blanket(item):
    return item["inner"].get("impl", {}).get("blanket_impl") is not None


def rename(doc, names):
    root = doc["index"][str(doc["root"])]
    for crate in root, *doc["external_crates"].values():
        crate["name"] = names.get(crate["name"], crate["name"])
    for path in (entry["path"] for entry in doc["paths"].values()):
        path[0] = names.get(path[0], path[0])


def read(library: str) -> Json:
    return dict(json.loads(Path(workspace["target_directory"], "doc", f"{library}.json").read_bytes()))


workspace = json.load(sys.stdin)
folders = {
    target["name"]: Path(package["manifest_path"]).parent.name
    for package in workspace["packages"]
    for target in package["targets"]
    if target["kind"] == ["lib"] and package["name"] not in WITHOUT_API
}
docs = {}
for library, folder in folders.items():
    if library in FACADES:
        continue
    doc = read(library)
    if parts := [read(name) for name in folders if FACADES.get(name) == folder]:
        merge(doc, parts)
    shrink(doc)
    rename(doc, {name: FACADES.get(name, folder).replace("-", "_") for name, folder in folders.items()})
    docs[folder] = doc

use_released_names(list(docs.values()))
for folder, doc in docs.items():
    Path(sys.argv[1], f"{folder}.json").write_text(json.dumps(doc, sort_keys=True, separators=(",", ":")))
