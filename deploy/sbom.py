#!/usr/bin/env python3
"""Writes the CycloneDX SBOM and the licence notices of the packaged binaries. build.sh runs it.

The components are the linked crates, the C libraries that they bundle, Rust's standard library and the npm packages
in the receipt page. Needs Python 3.11 and cargo. The output depends only on the sources, toolchain and arguments.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import tomllib
import uuid
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import quote

SOURCE = Path(__file__).resolve().parent.parent
NODE_PACKAGE = "quorate-node-cli"
WALLET_PACKAGE = "quorate-wallet-server-cli"
LICENCE_FILE = re.compile(r"(licen[sc]e|unlicense|copying|copyright|notice)s?([-_.].*)?", re.IGNORECASE)
# For components that are published without a licence file.
STANDARD_TEXTS = {
    "Apache-2.0": SOURCE / "LICENSE-APACHE",
    "CC0-1.0": Path("/usr/share/common-licenses/CC0-1.0"),
    "MIT": SOURCE / "deploy/licenses/MIT.txt",
    "MITNFA": SOURCE / "deploy/licenses/MITNFA.txt",
}

Json = dict[str, Any]


@dataclass
class Component:
    name: str
    version: str
    purl: str
    licence: str
    texts: list[str]
    authors: list[str] = field(default_factory=list)
    sha256: str | None = None
    # The purls of its direct dependencies.
    depends_on: set[str] = field(default_factory=set)


def run(*command: str, rustflags: str = "") -> str:
    env = os.environ | {"CARGO_ENCODED_RUSTFLAGS": rustflags}
    return subprocess.run(command, cwd=SOURCE, env=env, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def search(pattern: str, path: Path) -> str:
    found = re.search(pattern, read(path), re.DOTALL)
    return found[1] if found else sys.exit(f"{path} does not match {pattern}; update deploy/sbom.py")


def purl(kind: str, name: str, version: str) -> str:
    return f"pkg:{kind}/{quote(name)}@{quote(version)}"


def licence_files(folder: Path) -> list[str]:
    """Returns all licence files below a folder, including those of vendored code."""
    files = sorted(path for path in folder.rglob("*") if LICENCE_FILE.fullmatch(path.name) and path.is_file())
    return [read(path) for path in files if path.suffix not in {".rs", ".c", ".h", ".go"}]


def standard_texts(name: str, expression: str) -> list[str]:
    licences = [word for word in re.findall(r"[\w.+-]+", expression) if word not in {"AND", "OR"}]
    if not licences or any(licence not in STANDARD_TEXTS for licence in licences):
        sys.exit(f"{name} has no licence file; add the text of '{expression}' to STANDARD_TEXTS in deploy/sbom.py")
    return [read(STANDARD_TEXTS[licence]) for licence in licences]


def bundled_library(crate: Component, folder: Path) -> Component:
    """Returns the C library that a crate compiles."""
    licence = crate.licence
    match crate.name:
        case "aws-lc-sys":
            name, folder = "aws-lc", folder / "aws-lc"
            version = search(r'AWSLC_VERSION_NUMBER_STRING "(.+?)"', folder / "include/openssl/base.h")
        case "libmimalloc-sys":
            name, folder = "mimalloc", folder / "mimalloc"
            number = int(search(r"#define MI_MALLOC_VERSION (\d+)", folder / "include/mimalloc.h"))
            version = f"{number // 10_000}.{number // 100 % 100}.{number % 100}"
        case "libsqlite3-sys":
            header = folder / "sqlite3/sqlite3.h"
            version = search(r'#define SQLITE_VERSION +"(.+?)"', header)
            text = search(r"(The author disclaims.+?)\n\*{10}", header).replace("\n**", "\n").strip()
            return Component("sqlite", version, purl("generic", "sqlite", version), "blessing", [text])
        case "secp256k1-sys":
            name, folder, licence = "libsecp256k1", folder / "depend/secp256k1", "MIT"
            parts = ("MAJOR", "MINOR", "PATCH")
            version = ".".join(search(rf"define\(_PKG_VERSION_{it}, (\d+)\)", folder / "configure.ac") for it in parts)
        case _:
            sys.exit(f"{crate.name} compiles C code; describe that library in deploy/sbom.py")
    texts = licence_files(folder) or standard_texts(name, licence)
    return Component(name, version, purl("generic", name, version), licence, texts)


def linked_crates(target: str, *selection: str, rustflags: str = "") -> dict[str, Component]:
    """Returns the linked crates and their C libraries by purl.

    The graph comes from `cargo tree`, which resolves features as the build does. That of `cargo metadata` also has
    the features that only tests enable.
    """
    metadata = json.loads(run("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={target}"))
    packages = {purl("cargo", it["name"], it["version"]): it for it in metadata["packages"]}
    compiles_c = {it["id"] for it in metadata["resolve"]["nodes"] if any(dep["name"] == "cc" for dep in it["deps"])}
    locked = tomllib.loads(read(SOURCE / "Cargo.lock"))["package"]
    checksums = {purl("cargo", it["name"], it["version"]): it.get("checksum") for it in locked}
    options = ["--locked", f"--target={target}", "--edges=normal,no-proc-macro", "--prefix=depth", "--color=never"]
    tree = run("cargo", "tree", *options, *selection, "--format= {p}", rustflags=rustflags)

    components: dict[str, Component] = {}
    parents: list[Component] = []
    for depth, name, version in re.findall(r"^(\d+) (\S+) v(\S+)", tree, re.MULTILINE):
        key = purl("cargo", name, version)
        if key not in components:
            package = packages[key]
            folder = Path(package["manifest_path"]).parent
            # Older crates separate alternatives with a slash.
            licence = re.sub(r" */ *", " OR ", package["license"] or "")
            is_ours = package["source"] is None
            texts = [] if is_ours else licence_files(folder) or standard_texts(name, licence)
            crate = components[key] = Component(name, version, key, licence, texts, package["authors"], checksums[key])
            if package["id"] in compiles_c:
                library = bundled_library(crate, folder)
                components[library.purl] = library
                crate.depends_on.add(library.purl)
        del parents[int(depth) :]
        if parents:
            parents[-1].depends_on.add(key)
        parents.append(components[key])
    return components


def receipt_page_packages() -> list[Component]:
    """Returns the npm packages that the header of the receipt page's bundle lists with their licences."""
    comments = read(SOURCE / "cli/evidence/src/receipt/page/bundle.js").split("\n\n", 1)[0]
    header = re.sub(r"^// ?", "", comments, flags=re.MULTILINE)
    _, *parts = re.split(r"^((?:@[\w.-]+/)?[a-z][\w.-]*) (\d+\.\d+\.\d+\S*)$", header, flags=re.MULTILINE)
    locked = json.loads(read(SOURCE / "clients/typescript/package-lock.json"))["packages"]
    return [
        Component(name, version, purl("npm", name, version), locked[f"node_modules/{name}"]["license"], [text.strip()])
        for name, version, text in zip(parts[::3], parts[1::3], parts[2::3], strict=True)
    ]


def standard_library() -> Component:
    name, version, licence = "rust-std", run("rustc", "--version").split()[1], "MIT OR Apache-2.0"
    texts = standard_texts(name, licence)
    return Component(name, version, purl("generic", name, version), licence, texts, ["The Rust Project Developers"])


def reachable(components: dict[str, Component], roots: set[str]) -> list[Component]:
    found, pending = set(roots), list(roots)
    while pending:
        new = components[pending.pop()].depends_on - found
        found |= new
        pending += new
    return [components[key] for key in sorted(found)]


def contents(crates: dict[str, Component], package: str) -> list[Component]:
    """Returns a package and all that it links."""
    return reachable(crates, {key for key, crate in crates.items() if crate.name == package})


def merge(builds: list[list[Component]]) -> list[Component]:
    """Returns each component once, with the dependencies that it has in every build that contains it.

    A binary must reach exactly its own components in the graph, but a crate's dependencies differ with its features.
    """
    merged: dict[str, Component] = {}
    for build in builds:
        for component in build:
            common = merged.get(component.purl, component).depends_on & component.depends_on
            merged[component.purl] = replace(component, depends_on=common)
    return [merged[key] for key in sorted(merged)]


def roots(build: list[Component], merged: list[Component]) -> set[str]:
    """Returns the components of a build that none of its other components depends on in the merged graph."""
    keys = {component.purl for component in build}
    return keys.difference(*(component.depends_on for component in merged if component.purl in keys))


def describe(component: Component) -> Json:
    described: Json = {
        "type": "library",
        "bom-ref": component.purl,
        "name": component.name,
        "version": component.version,
        "purl": component.purl,
        "licenses": [{"expression": component.licence}],
    }
    if component.sha256:
        described["hashes"] = [{"alg": "SHA-256", "content": component.sha256}]
    return described


def sbom(components: list[Component], binaries: dict[str, set[str]], options: argparse.Namespace) -> Json:
    files = [
        {
            "type": "application",
            "bom-ref": f"bin/{name}",
            "name": name,
            "version": options.version,
            "hashes": [{"alg": "SHA-256", "content": hashlib.sha256((options.bin / name).read_bytes()).hexdigest()}],
        }
        for name in binaries
    ]
    graph = {"quorate": {f"bin/{name}" for name in binaries}}
    graph |= {f"bin/{name}": direct for name, direct in binaries.items()}
    graph |= {component.purl: component.depends_on for component in components}
    content = {
        "metadata": {
            "timestamp": datetime.fromtimestamp(options.time, UTC).isoformat(),
            "component": {
                "type": "application",
                "bom-ref": "quorate",
                "name": "quorate",
                "version": options.version,
                "licenses": [{"expression": "MIT OR Apache-2.0"}],
            },
            "properties": [{"name": "cdx:rustc:sbom:target:triple", "value": options.target}],
        },
        "components": files + [describe(component) for component in components],
        "dependencies": [{"ref": key, "dependsOn": sorted(direct)} for key, direct in graph.items()],
    }
    serial = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(content))
    return {"bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial.urn, "version": 1, **content}


def notices(components: list[Component]) -> str:
    """Lists the third-party components, then each distinct licence text once."""
    numbers: dict[str, int] = {}
    lines = ["Quorate's binaries contain the following third-party software. The numbered texts follow the list.", ""]
    for component in components:
        if component.texts:
            own = sorted({numbers.setdefault(text, len(numbers) + 1) for text in component.texts})
            lines += [f"{component.name} {component.version}", f"  Licence: {component.licence}"]
            lines += [f"  Authors: {', '.join(component.authors)}"] if component.authors else []
            lines += [f"  Texts: {', '.join(map(str, own))}"]
    for text, number in numbers.items():
        lines += ["", f"======== Text {number} ========", "", text]
    return "".join(line.rstrip() + "\n" for line in "\n".join(lines).splitlines())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--target", required=True, help="the Rust target of the binaries")
    parser.add_argument("--version", required=True, help="the package's version")
    parser.add_argument("--time", required=True, type=int, help="the build time, in Unix seconds")
    parser.add_argument("--bin", required=True, type=Path, help="the folder of the binaries")
    parser.add_argument("--node-build", required=True, choices=["separate", "joint"], help="how the node was built")
    parser.add_argument("--sbom", required=True, type=Path, help="the SBOM to write")
    parser.add_argument("--notices", required=True, type=Path, help="the notices to write")
    options = parser.parse_args()

    crates = node_crates = linked_crates(options.target)
    if options.node_build == "separate":
        selection = [f"--package={NODE_PACKAGE}", "--all-features"]
        node_crates = linked_crates(options.target, *selection, rustflags="--cfg=quorate_node_only")
    std = standard_library()
    builds = {
        "quorate": [std, *contents(crates, "quorate"), *receipt_page_packages()],
        "quorate-node": [std, *contents(node_crates, NODE_PACKAGE)],
    }
    if (options.bin / "quorate-wallet-server").exists():
        wallet_crates = linked_crates(options.target, f"--package={WALLET_PACKAGE}")
        builds["quorate-wallet-server"] = [std, *contents(wallet_crates, WALLET_PACKAGE)]
    components = merge(list(builds.values()))
    binaries = {name: roots(build, components) for name, build in builds.items()}
    options.sbom.write_text(json.dumps(sbom(components, binaries, options), indent=2) + "\n", encoding="utf-8")
    options.notices.write_text(notices(components), encoding="utf-8")


if __name__ == "__main__":
    main()
