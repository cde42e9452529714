#!/usr/bin/env python3
"""Rebuilds a Quorate key from a threshold of backups, as backup-format.md describes.

It needs Python 3.11 and nothing else, except for a recovery key with a passphrase: that needs the packages argon2-cffi
and PyNaCl. Its arithmetic is not constant-time and it cannot wipe memory, so run it only on an offline machine.
"""

import argparse
import base64
import hashlib
import hmac
import itertools
import json
import math
import os
import re
import struct
import sys
import tomllib
import unicodedata
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

Point = tuple[int, int]
MAX_FILE = 4 << 20
MAX_CHILDREN = 100_000
MAX_PASSPHRASE_FILE = 64 << 20
MAX_TYPED_PASSPHRASE = 4096
MAX_SUBSETS = 4096


class RecoveryError(Exception):
    """Bad input. The message names the cause."""


def require(condition: object, cause: str) -> None:
    if not condition:
        raise RecoveryError(cause)


# Curves, in affine coordinates: RFC 8032, RFC 9496 and SEC 2.

P = 2**255 - 19
D = -121665 * pow(121666, -1, P) % P
SQRT_M1 = pow(2, (P - 1) // 4, P)
SECP_P = 2**256 - 2**32 - 977


def little(data: bytes) -> int:
    return int.from_bytes(data, "little")


def even(x: int) -> int:
    return -x % P if x % P & 1 else x % P


def sqrt_ratio(u: int, v: int) -> int:
    square = u * pow(v, -1, P) % P
    root = pow(square, (P + 3) // 8, P)
    return even(root if root * root % P == square else root * SQRT_M1)


def edwards_add(a: Point, b: Point) -> Point:
    t = D * a[0] * b[0] * a[1] * b[1]
    return (a[0] * b[1] + a[1] * b[0]) * pow(1 + t, -1, P) % P, (a[1] * b[1] + a[0] * b[0]) * pow(1 - t, -1, P) % P


def edwards_encode(point: Point) -> bytes:
    return (point[1] | (point[0] & 1) << 255).to_bytes(32, "little")


def edwards_decode(data: bytes) -> Point:
    y = little(data) % 2**255
    x = sqrt_ratio(y * y - 1, D * y * y + 1)
    return -x % P if data[31] >> 7 else x, y


def ristretto_encode(point: Point) -> bytes:
    x, y = point
    u1, u2 = 1 - y * y, x * y
    root = sqrt_ratio(1, u1 * u2 * u2)
    denominator = root * u2
    if u2 % P & 1:
        x, y, denominator = y * SQRT_M1, x * SQRT_M1, root * u1 * sqrt_ratio(1, -1 - D)
    return even(denominator * (1 + y if x % P & 1 else 1 - y)).to_bytes(32, "little")


def ristretto_decode(data: bytes) -> Point:
    s = little(data)
    u1, u2 = 1 - s * s, 1 + s * s
    v = -D * u1 * u1 - u2 * u2
    root = sqrt_ratio(1, v * u2 * u2)
    return even(2 * s * root * u2), u1 * root * root * u2 * v % P


def secp_add(a: Point, b: Point) -> Point:
    rise, run = (3 * a[0] * a[0], 2 * a[1]) if a == b else (b[1] - a[1], b[0] - a[0])
    slope = rise * pow(run, -1, SECP_P)
    x = (slope * slope - a[0] - b[0]) % SECP_P
    return x, (slope * (a[0] - x) - a[1]) % SECP_P


def secp_encode(point: Point) -> bytes:
    return bytes([2 + point[1] % 2]) + point[0].to_bytes(32, "big")


def tagged(tag: str, *fields: bytes) -> bytes:
    prefix = hashlib.sha256(f"TS1/v1/{tag}".encode()).digest()
    return hashlib.sha256(2 * prefix + b"".join(struct.pack(">I", len(it)) + it for it in fields)).digest()


@dataclass(frozen=True)
class Group:
    order: int
    byte_order: Literal["big", "little"]
    generator: Point
    add: Callable[[Point, Point], Point]
    encode: Callable[[Point], bytes]

    def multiply(self, scalar: int, point: Point) -> Point:
        require(scalar % self.order, "a scalar is zero")
        result = point
        for bit in f"{scalar % self.order:b}"[1:]:
            result = self.add(result, result)
            if bit == "1":
                result = self.add(result, point)
        return result

    def public(self, secret: int) -> bytes:
        return self.encode(self.multiply(secret, self.generator))

    def scalar(self, data: bytes) -> int:
        return int.from_bytes(data, self.byte_order) % self.order

    def hash(self, tag: str, *fields: bytes) -> int:
        return self.scalar(tagged(tag, b"\0", *fields) + tagged(tag, b"\1", *fields))

    def interpolate(self, shares: dict[int, int]) -> int:
        def weight(i: int) -> int:
            return math.prod(j * pow(j - i, -1, self.order) for j in shares if j != i)

        return sum(share * weight(i) for i, share in shares.items()) % self.order


BASE = edwards_decode((4 * pow(5, -1, P) % P).to_bytes(32, "little"))
ED25519 = Group(2**252 + 27742317777372353535851937790883648493, "little", BASE, edwards_add, edwards_encode)
RISTRETTO = Group(ED25519.order, "little", BASE, edwards_add, ristretto_encode)
SECP_BASE = (
    0x79BE667EF9DCBBAC55A06295CE870B07029BFCDB2DCE28D959F2815B16F81798,
    0x483ADA7726A3C4655DA4FBFC0E1108A8FD17B448A68554199C47D08FFB10D4B8,
)
SECP_ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
SECP256K1 = Group(SECP_ORDER, "big", SECP_BASE, secp_add, secp_encode)


def ed25519_hash(data: bytes) -> int:
    return ED25519.scalar(hashlib.sha512(data).digest())


def ed25519_sign(secret: int, message: bytes) -> bytes:
    nonce = ed25519_hash(hashlib.sha256(b"quorate/recover/nonce/v1\n" + secret.to_bytes(32, "little")).digest() + message)
    commitment = ED25519.public(nonce)
    response = nonce + ed25519_hash(commitment + ED25519.public(secret) + message) * secret
    return commitment + (response % ED25519.order).to_bytes(32, "little")


def ed25519_verify(key: bytes, message: bytes, signature: bytes) -> bool:
    product = ED25519.multiply(ed25519_hash(signature[:32] + key + message), edwards_decode(key))
    return ED25519.public(little(signature[32:])) == edwards_encode(edwards_add(edwards_decode(signature[:32]), product))


def base58(data: bytes) -> str:
    number, text = int.from_bytes(data, "big"), ""
    while number:
        number, digit = divmod(number, 58)
        text = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"[digit] + text
    return "1" * (len(data) - len(data.lstrip(b"\0"))) + text


# The recovery key.


def read(path: Path, most: int = MAX_FILE) -> bytes:
    with path.open("rb") as file:
        data = file.read(most + 1)
    require(len(data) <= most, f"{path} is larger than {most} bytes")
    return data


def decode(data: bytes) -> str:
    """Decodes UTF-8 or UTF-16, with or without a byte-order mark, and anything else as Latin-1."""
    encoding = "utf-8-sig"
    if data[:2] in (b"\xff\xfe", b"\xfe\xff"):
        encoding = "utf-16"
    elif not any(data[1::2]) or not any(data[::2]):
        encoding = "utf-16-le" if any(data[::2]) else "utf-16-be"
    try:
        return data.decode(encoding)
    except UnicodeDecodeError:
        return data.decode("latin-1")


def read_text(path: Path) -> str:
    return "".join(f"{line.rstrip()}\n" for line in decode(read(path)).strip().splitlines())


def passphrase_forms(data: bytes) -> list[bytes]:
    """Returns the forms under which a key may have been wrapped for this passphrase file, its own bytes first."""
    space, forms = " \t\n\f\r", [data]
    if len(data) <= MAX_TYPED_PASSPHRASE:
        text = decode(data)
        composed, decomposed = (unicodedata.normalize(it, text.rstrip(space).replace("\r", "")) for it in ("NFC", "NFD"))
        forms += [composed.encode(), decomposed.encode(), text.encode(), composed.encode("utf-8-sig")]
        forms += [f"\ufeff{composed}{line_end}".encode("utf-16-le") for line_end in ("\r\n", "\n", "")]
        if all(ord(it) < 256 for it in composed):
            forms.append(composed.encode("latin-1"))
    return list(dict.fromkeys(it.rstrip(space.encode()) for it in forms))


def unwrap(wrapped: bytes, passphrase_file: bytes) -> bytes:
    from argon2.low_level import Type, hash_secret_raw
    from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt as decrypt

    header, nonce, sealed = wrapped[4:117], wrapped[117:141], wrapped[145:]
    memory, passes, salt, check = struct.unpack(">II32s16s", header[57:])
    require(memory <= 2 << 20 and passes <= 64, "the recovery key file is damaged")
    for passphrase in passphrase_forms(passphrase_file):
        root = hmac.digest(salt, hash_secret_raw(passphrase, salt, passes, memory, 1, 32, Type.ID), "sha256")
        if hmac.digest(root, b"quorate/wrap/v1/check\1", "sha256")[:16] == check:
            return decrypt(sealed, header, nonce, hmac.digest(root, b"quorate/wrap/v1/key\1", "sha256"))
    raise RecoveryError("wrong passphrase")


def read_recovery_key(path: Path, passphrase: Path | None) -> int:
    file = tomllib.loads(read_text(path))
    if "wrapped" not in file:
        secret = little(bytes.fromhex(file["secret"]))
    elif passphrase:
        secret = little(unwrap(base64.b64decode(file["wrapped"]), read(passphrase, MAX_PASSPHRASE_FILE)))
    else:
        raise RecoveryError(f"{path} has a passphrase; pass --passphrase-file")
    require(RISTRETTO.public(secret) == bytes.fromhex(file["public"]), f"{path} is damaged: its two keys do not match")
    return secret


@dataclass(frozen=True)
class Page:
    path: Path
    split: str | None
    set_id: bytes
    threshold: int
    index: int
    value: int

    def __str__(self) -> str:
        return f"{self.path} (split {self.split})" if self.split else f"{self.path} (no split id)"


def read_page(path: Path, word_list: list[str]) -> Page:
    numbers = {form: number for number, word in enumerate(word_list) for form in (word, word[:4])}
    text = read_text(path).lower()
    words = re.findall("[a-z]+", re.split("words(?![a-z])", text)[-1])
    require(len(words) == 36 and set(words) <= set(numbers), f"{path} does not have 36 words of the list")
    data = (int("".join(f"{numbers[word]:011b}" for word in words), 2) << 4).to_bytes(50, "big")
    checksum = hashlib.sha256(b"quorate/part-words/v1\n" + data[:45]).hexdigest()
    require(checksum[:9] == data[45:].hex()[:9], f"{path} has a wrong word; compare it with the paper")
    split = re.search(r"\bsplit\W+([0-9a-f]{8})\b", text)
    set_id, threshold, index = struct.unpack(">8sHH", data[1:13])
    return Page(path, split[1] if split else None, set_id, threshold, index, little(data[13:45]))


def combine(pages: Sequence[Page]) -> int | None:
    """Returns the recovery key, if these are a threshold of different parts of one split."""
    values = {it.index: it.value for it in pages}
    if any(it.threshold != len(values) for it in pages):
        return None
    secret = RISTRETTO.interpolate(values)
    return secret if tagged("pve/parts", RISTRETTO.public(secret))[:8] == pages[0].set_id else None


def join_parts(pages: list[Page]) -> int:
    """Returns the key from any threshold of pages of one split. Their headings only order the search."""
    require(len({it.set_id for it in pages}) == 1, "the parts belong to different recovery keys")
    splits = sorted({it.split for it in pages if it.split})
    groups = [[it for it in pages if it.split == split] for split in splits] + [pages]
    for group, threshold in itertools.product(groups, sorted({it.threshold for it in pages})):
        subsets = itertools.combinations([it for it in group if it.threshold == threshold], threshold)
        for chosen in itertools.islice(subsets, MAX_SUBSETS):
            if secret := combine(chosen):
                for page in pages:
                    if not combine([page, *(it for it in chosen if it.index != page.index)][:threshold]):
                        print(f"skipped {page}: of another split than {', '.join(map(str, chosen))}", file=sys.stderr)
                return secret

    count, needed = len({it.index for it in pages}), min(it.threshold for it in pages)
    require(count >= needed or len(splits) > 1, f"too few parts: {count} of {needed}")
    raise RecoveryError(f"the parts are from different splits, which do not combine: {', '.join(map(str, pages))}")


# Backups.


@dataclass(frozen=True)
class Package:
    key_id: bytes
    epoch: int
    threshold: int
    chain_code: bytes
    group: Group
    public_key: bytes
    verifying_shares: dict[int, bytes]


def decode_package(data: bytes) -> Package:
    version, key_id, _, purpose, epoch, _, threshold, _, chain_code = struct.unpack_from(">B32s32sBIIHH32s", data)
    require(version == 2, "unknown version of the public key package")
    group, size = (ED25519, 32) if purpose == 3 else (SECP256K1, 33)
    shares = {index: share for index, _, share in struct.iter_unpack(f">H32s{size}s", data[110 + size :])}
    return Package(key_id, epoch, threshold, chain_code, group, data[110 : 110 + size], shares)


def decrypt_share(data: bytes, package: Package, index: int, recovery_key: int) -> int:
    group, expected, recipient = package.group, package.verifying_shares[index], RISTRETTO.public(recovery_key)
    label = (package.key_id, struct.pack(">I", package.epoch), struct.pack(">H", index), expected)
    challenge, at = little(data[1:17]), 17
    for row in range(128):
        seed, ephemeral, padded, half = (data[at + offset :][:32] for offset in (0, 32, 64, 128))
        side = challenge >> row & 1
        at += 160 if side else 128
        opened = group.scalar(half) if side else group.hash("pve/x", seed, *label, bytes([row]))
        agreed = ristretto_encode(RISTRETTO.multiply(recovery_key, ristretto_decode(ephemeral)))
        share = opened + group.scalar(padded) - group.hash("pve/pad", recipient, ephemeral, agreed, *label)
        if group.public(share) == expected:
            return share
    raise RecoveryError("no row holds the share")


def open_backup(path: Path, recovery_keys: dict[str, int]) -> tuple[Package, int, int]:
    """Returns the backup's package, and the index and value of its share."""
    try:
        text = read_text(path)
        file = tomllib.loads(text)
        require(file["schema"] == 1, "unknown schema")
        digest = hashlib.sha256(b"quorate/backup-file/v1\n" + text.rpartition("\n[signature]")[0].encode()).digest()
        is_signed = ed25519_verify(bytes.fromhex(file["identity"]), digest, bytes.fromhex(file["signature"]["by_node"]))
        require(is_signed, "the file was changed after its node signed it")
        package = decode_package(base64.b64decode(file["package"]))
        for recipient in file["recipient"]:
            if key := recovery_keys.get(recipient["recovery_key"]):
                share = decrypt_share(base64.b64decode(recipient["share"]), package, file["index"], key)
                return package, file["index"], share
        raise RecoveryError("it was made for another recovery key")
    except RecoveryError as error:
        raise RecoveryError(f"{path}: {error}") from None
    except (ValueError, LookupError, TypeError, struct.error) as error:
        raise RecoveryError(f"{path} is damaged or not a backup: {error}") from None


def rebuild(paths: list[Path], recovery_keys: dict[str, int]) -> tuple[Package, int]:
    opened = [open_backup(path, recovery_keys) for path in paths]
    package, shares = opened[0][0], {index: share for _, index, share in opened}
    require(all(it.key_id == package.key_id for it, _, _ in opened), "the backups are of different keys")
    require(all(it == package for it, _, _ in opened), "the backups are of different epochs")
    require(len(shares) >= package.threshold, f"too few backups: {len(shares)} of {package.threshold}")
    secret = package.group.interpolate(shares)
    require(package.group.public(secret) == package.public_key, "the secret does not match the public key")
    return package, secret


# Child keys.


def child(group: Group, secret: int, public: bytes, chain_code: bytes, index: int) -> tuple[int, bytes]:
    number = struct.pack(">I", index)
    if group is ED25519:
        fields = (chain_code, public, number)
        return (secret + group.hash("hd/ed25519", *fields)) % group.order, tagged("hd/ed25519/cc", *fields)
    digest = hmac.digest(chain_code, public + number, "sha512")
    return (secret + group.scalar(digest[:32])) % group.order, digest[32:]


def derive(package: Package, secret: int, path: str) -> dict[str, int]:
    """Returns the secrets at a path, of which one step may be a range."""
    is_valid = re.fullmatch(r"m(/\d{1,10}(-\d{1,10})?){0,16}", path) and path.count("-") <= 1
    require(is_valid, f"{path} is not like m/0, m/1/0-99 or m/44/60/0-99/0/0")
    require(all(int(it) < 2**31 for it in re.findall(r"\d+", path)), f"{path} has an index above 2^31 - 1")
    keys = {"m": (secret, package.chain_code)}
    for step in path.split("/")[1:]:
        indices = range(int(step.split("-")[0]), int(step.split("-")[-1]) + 1)
        require(0 < len(indices) <= MAX_CHILDREN, f"{path} must have 1 to {MAX_CHILDREN} children")
        parents, keys = keys, {}
        for parent, (value, chain_code) in parents.items():
            public = package.group.public(value)
            keys |= {f"{parent}/{it}": child(package.group, value, public, chain_code, it) for it in indices}
    return {name: value for name, (value, _) in keys.items()}


def extended_key(version: int, package: Package, secret: int) -> str:
    data = struct.pack(">I", version) + bytes(9) + package.chain_code + secret.to_bytes(33, "big")
    return base58(data + hashlib.sha256(hashlib.sha256(data).digest()).digest()[:4])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("backups", nargs="+", type=Path, help="backups of one key and epoch, from a threshold of nodes")
    parser.add_argument("--recovery-key", action="append", default=[], type=Path, help="a key file; repeatable")
    parser.add_argument("--passphrase-file", type=Path, help="the file with its passphrase")
    parser.add_argument("--part", action="append", default=[], type=Path, help="a printed part; repeatable")
    parser.add_argument("--word-list", type=Path, help="for --part: english.txt of BIP 39")
    parser.add_argument("--path", action="append", required=True, help="such as m, m/1/0-99 or m/0-9/0/0; repeatable")
    parser.add_argument("--message-file", type=Path, help="a Solana message in base64, which each key signs unread")
    parser.add_argument("--out", required=True, type=Path, help="the JSON file for the secrets; must not exist")
    args = parser.parse_args()

    secrets = [read_recovery_key(path, args.passphrase_file) for path in args.recovery_key]
    if args.part:
        require(args.word_list, "--part needs --word-list")
        word_list = read_text(args.word_list).split()
        secrets.append(join_parts([read_page(path, word_list) for path in args.part]))
    require(secrets, "pass --recovery-key or --part")
    package, secret = rebuild(args.backups, {RISTRETTO.public(it).hex(): it for it in secrets})
    group, keys = package.group, {name: it for path in args.path for name, it in derive(package, secret, path).items()}

    result: dict[str, Any] = {"public_key": package.public_key.hex(), "chain_code": package.chain_code.hex()}
    if group is SECP256K1:
        result |= {"xprv": extended_key(0x0488ADE4, package, secret), "tprv": extended_key(0x04358394, package, secret)}
    result["secrets"] = {name: it.to_bytes(32, group.byte_order).hex() for name, it in keys.items()}
    if args.message_file:
        require(group is ED25519, "--message-file needs an ed25519 key")
        message = base64.b64decode("".join(read_text(args.message_file).split()), validate=True)
        result["signatures"] = {base58(group.public(it)): base58(ed25519_sign(it, message)) for it in keys.values()}
    with open(os.open(args.out, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
        print(json.dumps(result, indent=1), file=file)
    print(f"WARNING: {args.out} has the whole key. Move all funds, then destroy it.", file=sys.stderr)


if __name__ == "__main__":
    try:
        main()
    except (RecoveryError, OSError, ImportError) as failure:
        sys.exit(f"error: {failure}")
    except (ValueError, LookupError, struct.error) as failure:
        sys.exit(f"error: a recovery key or message file is malformed: {failure!r}")
