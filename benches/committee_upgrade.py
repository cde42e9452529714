#!/usr/bin/env python3
"""Tests a committee in every mix of two builds, upgrading and downgrading one member at a time.

Requires Linux and the package `cryptography`, which verifies the signatures.
"""

import argparse
import hashlib
import secrets
import shutil
import tempfile
import time
from pathlib import Path

from committee_hosts import (
    INDICES,
    PATIENT_SCALE,
    Committee,
    Member,
    add_build_options,
    find_or_build,
)
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.hashes import SHA256

PURPOSES = ("ecdsa", "ed25519")
# From three old members, these switches pass through all eight mixes and back.
SWITCHES = (1, 2, 1, 3, 1, 2, 1, 3)
# One more than a round takes.
BATCH_ITEMS = 17


def verify(member: Member, key: str, signatures: list[str]) -> None:
    """Verifies the signatures of the bench program's items, from number 0. A key's name starts with its purpose."""
    public_key = bytes.fromhex(member.call(f"key {key}")[1])
    for number, signature in enumerate(signatures):
        preimage = number.to_bytes(8) * 23
        if key.startswith("ed25519"):
            ed25519.Ed25519PublicKey.from_public_bytes(public_key).verify(bytes.fromhex(signature), preimage)
        else:
            der = utils.encode_dss_signature(int(signature[:64], 16), int(signature[64:], 16))
            verifier = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), public_key)
            verifier.verify(der, hashlib.sha256(preimage).digest(), ec.ECDSA(SHA256()))


def sign_everywhere(committee: Committee, keys: tuple[str, ...] = PURPOSES) -> None:
    """Every running member proposes at the same time."""
    for key in keys:
        for member in committee.members.values():
            member.send(f"sign {key}")
        for member in committee.members.values():
            verify(member, key, member.receive())


def check_batches(committee: Committee) -> None:
    for member in committee.members.values():
        signatures = member.call(f"sign-all ecdsa {BATCH_ITEMS}")
        assert len(signatures) == BATCH_ITEMS
        verify(member, "ecdsa", signatures)


def check_mixes(folder: Path, old: Path, new: Path) -> None:
    upgraded: set[int] = set()
    with Committee(folder, [old] * 3, time_scale=3) as committee:
        for purpose in PURPOSES:
            committee.members[1].call(f"generate {purpose} {purpose}")

        for step, index in enumerate(SWITCHES):
            started = time.monotonic()
            committee.stop(index)
            sign_everywhere(committee)
            upgraded ^= {index}
            committee.resume(index, new if index in upgraded else old)
            sign_everywhere(committee)
            check_batches(committee)

            proposer = committee.members[INDICES[step % 3]]
            purpose = PURPOSES[step // 2 % 2]
            proposer.call(f"refresh {purpose}")
            proposer.call(f"generate {purpose}-{step} {purpose}")
            sign_everywhere(committee, (*PURPOSES, f"{purpose}-{step}"))
            print(f"upgraded members {sorted(upgraded)}: passed in {time.monotonic() - started:.1f} s", flush=True)


def check_replacement(folder: Path, programs: list[Path]) -> None:
    """Member 3 is lost, and its successor signs with member 2."""
    shutil.rmtree(folder / "member-3")
    with Committee(folder, programs, time_scale=3) as committee:
        for key in PURPOSES:
            committee.members[1].call(f"replace {key}")
        sign_everywhere(committee)
        committee.stop(1)
        sign_everywhere(committee)
    print(f"replacement among {[program.name for program in programs]}: passed", flush=True)


def write_stores(folder: Path, program: Path) -> None:
    """Writes the contents of an archive in tests/compat."""
    folder.mkdir(mode=0o700)
    recovery_key = folder / "recovery.key"
    recovery_key.touch(mode=0o600)
    # A little-endian scalar, which must be below the group's order.
    recovery_key.write_text(secrets.token_hex(31) + "00\n")
    keys = {"ecdsa": "ecdsa", "ed25519": "ed25519", "bip340": "bip340", "forgotten": "ecdsa"}
    with Committee(folder, [program] * 3, time_scale=PATIENT_SCALE) as committee:
        for key, purpose in keys.items():
            committee.members[1].call(f"generate {key} {purpose}")
        committee.members[1].call("import")
        keys["imported"] = "ecdsa"
        sign_everywhere(committee)

    shutil.rmtree(folder / "member-3")
    del keys["forgotten"]
    with Committee(folder, [program] * 3, time_scale=PATIENT_SCALE) as committee:
        proposer = committee.members[1]
        for key in keys:
            proposer.call(f"replace {key}")
            proposer.call(f"refresh {key}")
            for index, member in committee.members.items():
                member.call(f"sign {key}")
                backup = member.call(f"backup {key} {recovery_key}")[0]
                (folder / f"{key}-{index}.backup").write_bytes(bytes.fromhex(backup))
        for key in [*keys, "forgotten"]:
            (folder / f"{key}.public").write_bytes(bytes.fromhex(proposer.call(f"key {key}")[2]))

        # The members are killed while they sign.
        proposer.send("load ecdsa 4 60000 60000")
        time.sleep(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add_build_options(parser)
    parser.add_argument("--write-stores", type=Path, metavar="FOLDER", help="only write the old build's stores")
    options = parser.parse_args()

    old = find_or_build(options.old)
    if options.write_stores:
        write_stores(options.write_stores.resolve(), old)
        return

    new = find_or_build(options.new)
    with tempfile.TemporaryDirectory() as folder:
        check_mixes(Path(folder), old, new)
        check_replacement(Path(folder), [old, old, new])
        check_replacement(Path(folder), [new, new, old])


if __name__ == "__main__":
    main()
