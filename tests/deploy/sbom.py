"""Checks the SBOM, checksums and licence notices that deploy/build.sh wrote to a folder: python tests/deploy/sbom.py FOLDER

Needs cyclonedx-python-lib[json-validation], which has the official schema.
"""

import hashlib
import io
import json
import re
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from license_expression import get_spdx_licensing
from packageurl import PackageURL

DOC = "share/doc/quorate"
# One each of: a test dependency, a benchmark dependency, a procedural macro and a build dependency.
NOT_LINKED = {"proptest", "criterion", "serde_derive", "cc"}
NOT_CRATES = {"aws-lc", "libsecp256k1", "mimalloc", "sqlite", "rust-std", "@noble/curves", "smol-toml"}


def unpack(archive: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {member.name: file.read() for member in tar if member.isfile() and (file := tar.extractfile(member))}


def check_binary(name: str, binary: bytes, sbom: dict[str, Any]) -> None:
    """Compares a binary's components with the source paths that the compiler left in it."""
    components = {component["bom-ref"]: component for component in sbom["components"]}
    graph = {entry["ref"]: entry["dependsOn"] for entry in sbom["dependencies"]}
    assert components[f"bin/{name}"]["hashes"][0]["content"] == hashlib.sha256(binary).hexdigest()
    linked: set[str] = set()
    pending = [f"bin/{name}"]
    while pending:
        new = set(graph[pending.pop()]) - linked
        linked |= new
        pending += new
    listed = {f"{components[ref]['name']}-{components[ref]['version']}" for ref in linked}
    seen = {path.decode() for path in re.findall(rb"/registry/src/[^/]+/([\w.+-]+)/", binary)}
    assert len(seen) > 50 and seen <= listed, f"{name} contains unlisted crates: {seen - listed}"
    assert any(crate.startswith("tokio-postgres-") for crate in listed) == (name != "quorate-node")


def main(folder: Path) -> None:
    [path], [tarball], [deb] = (list(folder.glob(pattern)) for pattern in ("*.cdx.json", "*.tar.gz", "*.deb"))
    sums = subprocess.check_output(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=folder, text=True)
    assert sorted(sums.splitlines()) == sorted(f"{file.name}: OK" for file in (path, tarball, deb)), sums

    text = path.read_text(encoding="utf-8")
    error = JsonStrictValidator(SchemaVersion.V1_6).validate_str(text)
    assert error is None, error
    sbom = json.loads(text)
    libraries = [component for component in sbom["components"] if component["type"] == "library"]
    names = {library["name"] for library in libraries}
    assert names >= NOT_CRATES and not names & NOT_LINKED, (NOT_CRATES - names, names & NOT_LINKED)

    files = unpack(tarball.read_bytes())
    assert files[f"{DOC}/sbom.cdx.json"].decode() == text
    programs = {name.removeprefix("bin/") for name in files if name.startswith("bin/")}
    assert programs >= {"quorate", "quorate-node"}, programs
    for name in programs:
        check_binary(name, files[f"bin/{name}"], sbom)

    notices = files[f"{DOC}/THIRD-PARTY-NOTICES"].decode()
    packaged = unpack(subprocess.check_output(["dpkg-deb", "--fsys-tarfile", deb]))
    # Debian's format indents a text, and marks its empty lines with a dot.
    assert notices in re.sub(r"^ (\.$)?", "", packaged[f"./usr/{DOC}/copyright"].decode(), flags=re.MULTILINE)
    spdx = get_spdx_licensing()
    for library in libraries:
        assert PackageURL.from_string(library["purl"]).to_string() == library["purl"], library
        spdx.parse(library["licenses"][0]["expression"], validate=True)
        assert library["name"].startswith("quorate") or f"\n{library['name']} {library['version']}\n" in notices, (
            library
        )
    print(f"the SBOM is valid, and the notices cover its {len(libraries)} libraries")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
