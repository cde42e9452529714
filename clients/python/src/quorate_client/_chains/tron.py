from collections.abc import Sequence
from functools import reduce
from hashlib import sha256

from coincurve import PublicKey
from embit.base58 import encode_check
from eth_hash.auto import keccak

from .._codec import Reader
from .._errors import ensure
from .._signatures import check_ecdsa, only
from . import Assemble, WalletKey

MESSAGE = b"\x19TRON Signed Message:\n"
ADDRESS_PREFIX = b"\x41"
# The field numbers from `Transaction.raw` to the sender: `contract`, `parameter`, `value`, `owner_address`.
OWNER_PATH = (11, 2, 2, 1)
VARINT = 0
LENGTH_DELIMITED = 2
NOT_A_TRANSACTION = "expected the protobuf message Transaction.raw"


def address(key: WalletKey) -> str:
    return str(encode_check(_account(key)))


def message(text: bytes) -> bytes:
    return MESSAGE + str(len(text)).encode() + text


def conflict_keys(_raw: bytes, /) -> list[str]:
    """There is no nonce: two transactions that differ in any byte can both be confirmed."""
    return []


def plan(key: WalletKey, raw: bytes) -> Assemble:
    if raw.startswith(MESSAGE):
        return lambda signatures, _claimed: _verified(key, keccak(raw), only(signatures))
    ensure(reduce(_read_field, OWNER_PATH, raw) == _account(key), "its owner_address is not the wallet's")

    def assemble(signatures: Sequence[bytes], _claimed: bytes) -> bytes:
        return _field(1, raw) + _field(2, _verified(key, sha256(raw).digest(), only(signatures)))

    return assemble


def _account(key: WalletKey) -> bytes:
    ensure(key.scheme == "ecdsa" and len(key.public_key) == 33, "Tron takes ECDSA keys")
    return ADDRESS_PREFIX + keccak(PublicKey(key.public_key).format(compressed=False)[1:])[-20:]


def _verified(key: WalletKey, digest: bytes, signature: bytes) -> bytes:
    """Returns r, s, and 27 or 28."""
    ensure(signature[64:] in (b"\x00", b"\x01"), "the signature has no recovery id of 0 or 1")
    check_ecdsa(key.public_key, digest, signature)
    return signature[:64] + bytes([27 + signature[64]])


def _read_field(data: bytes, number: int) -> bytes:
    """Returns a length-delimited field that a protobuf message has exactly once."""
    reader, found = Reader(data), []
    while reader.tell() < len(data):
        (field, wire_type), value = divmod(_read_varint(reader), 8), _read_varint(reader)
        if wire_type == VARINT:
            continue
        ensure(wire_type == LENGTH_DELIMITED and value <= len(data), NOT_A_TRANSACTION)
        contents = reader.take(value)
        if field == number:
            found.append(contents)
    ensure(len(found) == 1, NOT_A_TRANSACTION)
    return found[0]


def _read_varint(reader: Reader) -> int:
    value = 0
    for shift in range(0, 64, 7):
        byte = reader.number(1)
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value
    raise ValueError(NOT_A_TRANSACTION)


def _field(number: int, value: bytes) -> bytes:
    """Encodes a length-delimited protobuf field."""
    head, length = [number * 8 + LENGTH_DELIMITED], len(value)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + value
