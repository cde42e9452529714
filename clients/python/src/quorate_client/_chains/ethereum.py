import sys
from collections.abc import Sequence
from typing import Any

import rlp
from coincurve import PublicKey
from eth_hash.auto import keccak
from eth_utils.address import to_checksum_address

from .._codec import json_object
from .._errors import ensure
from .._signatures import check_ecdsa, only
from . import Assemble, WalletKey

MESSAGE = b"\x19Ethereum Signed Message:\n"
# Number of fields in a signing payload, by transaction type: EIP-155 (untyped), EIP-2930 and EIP-1559.
FIELDS = {b"": 9, b"\x01": 8, b"\x02": 9}
# Number of EIP-155 fields before the chain id and the two zeros, which the signature replaces.
LEGACY_FIELDS = 6
RLP_LIST = 0xC0


def address(key: WalletKey) -> str:
    ensure(key.scheme == "ecdsa" and len(key.public_key) == 33, "Ethereum takes ECDSA keys")
    return to_checksum_address(keccak(PublicKey(key.public_key).format(compressed=False)[1:])[-20:])


def message(text: bytes) -> bytes:
    return MESSAGE + str(len(text)).encode() + text


def conflict_keys(raw: bytes) -> list[str]:
    if raw.startswith((b"{", MESSAGE)):
        return []
    kind, items = _payload(raw)
    return [f"nonce {int.from_bytes(items[1 if kind else 0])}"]


def plan(key: WalletKey, raw: bytes) -> Assemble:
    if raw.startswith(b"{"):
        return _for_contracts(key, _typed_data(raw))
    return (_for_contracts if raw.startswith(MESSAGE) else _transaction)(key, raw)


def _payload(raw: bytes) -> tuple[bytes, list[Any]]:
    """The type of a transaction, empty for EIP-155, and its fields."""
    kind = b"" if raw[0] >= RLP_LIST else raw[:1]
    unknown = "it is no signing payload of EIP-155, EIP-2930 or EIP-1559"
    ensure(kind in FIELDS, unknown)
    items = rlp.decode(raw.removeprefix(kind))
    ensure(isinstance(items, list) and len(items) == FIELDS[kind], unknown)
    return kind, items


def _transaction(key: WalletKey, raw: bytes) -> Assemble:
    kind, items = _payload(raw)
    is_legacy = not kind
    chain_id = int.from_bytes(items[LEGACY_FIELDS if is_legacy else 0])
    ensure(key.chain == f"ethereum:{chain_id}", f"it is for chain id {chain_id}, the wallet is on {key.chain}")

    def assemble(signatures: Sequence[bytes], _claimed: bytes) -> bytes:
        r, s, odd = _verified(key, raw, only(signatures))
        head = [*items[:LEGACY_FIELDS], chain_id * 2 + 35 + odd] if is_legacy else [*items, odd]
        return kind + bytes(rlp.encode([*head, int.from_bytes(r), int.from_bytes(s)]))

    return assemble


def _for_contracts(key: WalletKey, preimage: bytes) -> Assemble:
    """Assembles a message signature in the format of `ecrecover`."""

    def assemble(signatures: Sequence[bytes], _claimed: bytes) -> bytes:
        r, s, odd = _verified(key, preimage, only(signatures))
        return r + s + bytes([27 + odd])

    return assemble


def _typed_data(raw: bytes) -> bytes:
    # Slow to import, and most backends sign no typed data. It also raises the recursion limit of the caller's process
    # beyond the stack's capacity.
    limit = sys.getrecursionlimit()
    from eth_account.messages import encode_typed_data

    sys.setrecursionlimit(limit)
    return b"\x19" + b"".join(encode_typed_data(full_message=json_object(raw)))


def _verified(key: WalletKey, preimage: bytes, signature: bytes) -> tuple[bytes, bytes, int]:
    ensure(signature[64:] in (b"\x00", b"\x01"), "the signature has no recovery id of 0 or 1")
    check_ecdsa(key.public_key, keccak(preimage), signature)
    return signature[:32], signature[32:64], signature[64]
