"""Writes deposits.json: python3 deposits.py > deposits.json

BIP 32 keys and Bitcoin addresses come from embit, Ethereum addresses and signatures from eth-account. Ed25519 children
follow "Derived keys" in the specification, here on secret scalars, with libsodium for the public keys.
"""

import json
from hashlib import sha256
from typing import Any

import rlp
from embit import base58, bip32, script
from eth_account import Account
from nacl.bindings import crypto_scalarmult_ed25519_base_noclamp

LAST = 2**31 - 1
ED25519_ORDER = 2**252 + 27742317777372353535851937790883648493
MASTER = bip32.HDKey.from_seed(bytes(range(32)))
WALLETS: list[tuple[str, str, list[int], list[int], int, int, list[int]]] = [
    ("ethereum:1", "ecdsa", [0], [1], 0, LAST, []),
    ("ethereum:8453", "ecdsa", [60, 45], [60, 45], 5, 99_999, []),
    ("bitcoin:mainnet", "ecdsa", [], [0], 0, LAST, []),
    ("bitcoin:mainnet", "bip340", [3], [3, 0], 0, 99_999, []),
    ("solana:mainnet", "ed25519", [0], [1], 0, LAST, []),
    ("ethereum:1", "ecdsa", [0], [44, 60], 0, LAST, [0, 0]),
    ("ethereum:10", "ecdsa", [0, 2, 3], [], 1, 99_999, [2, 3]),
    ("solana:mainnet", "ed25519", [0], [44, 501], 0, LAST, [1]),
]


def tagged_hash(tag: str, *fields: bytes) -> bytes:
    prefix = sha256(tag.encode()).digest()
    return sha256(prefix * 2 + b"".join(len(field).to_bytes(4) + field for field in fields)).digest()


def ed25519_key(path: list[int]) -> tuple[bytes, bytes]:
    secret, chain_code = 7**80 % ED25519_ORDER, MASTER.chain_code
    public = crypto_scalarmult_ed25519_base_noclamp(secret.to_bytes(32, "little"))
    for index in path:
        fields = (chain_code, public, index.to_bytes(4))
        wide = b"".join(tagged_hash("TS1/v1/hd/ed25519", bytes([half]), *fields) for half in (0, 1))
        secret = (secret + int.from_bytes(wide, "little")) % ED25519_ORDER
        chain_code = tagged_hash("TS1/v1/hd/ed25519/cc", *fields)
        public = crypto_scalarmult_ed25519_base_noclamp(secret.to_bytes(32, "little"))
    return public, chain_code


def key_at(chain: str, scheme: str, path: list[int]) -> tuple[str, str, str]:
    """Returns the public key, the chain code and the address."""
    if scheme == "ed25519":
        public, chain_code = ed25519_key(path)
        return public.hex(), chain_code.hex(), base58.encode(public)
    key = MASTER.derive(path)
    point = key.get_public_key()
    if chain.startswith("ethereum:"):
        address = Account.from_key(key.key.secret).address
    else:
        address = (script.p2tr if scheme == "bip340" else script.p2wpkh)(point).address()
    return point.sec().hex(), key.chain_code.hex(), address


def sweep(chain_id: int, sender: list[int], to: str) -> dict[str, str]:
    fields = {"chainId": chain_id, "nonce": 0, "maxPriorityFeePerGas": 1, "maxFeePerGas": 10**9, "gas": 21_000}
    signed = Account.sign_transaction({**fields, "to": to, "value": 730}, MASTER.derive(sender).key.secret)
    raw = b"\x02" + rlp.encode([*fields.values(), bytes.fromhex(to[2:]), 730, b"", []])
    signature = signed.r.to_bytes(32) + signed.s.to_bytes(32) + bytes([signed.v])
    return {"raw_tx": raw.hex(), "signature": signature.hex(), "signed_tx": bytes(signed.raw_transaction).hex()}


def case(
    chain: str, scheme: str, path: list[int], parent: list[int], first: int, last: int, suffix: list[int]
) -> dict[str, Any]:
    (root, root_code, _), (public, code, address) = key_at(chain, scheme, []), key_at(chain, scheme, path)
    key = {"scheme": scheme, "public_key": public, "chain_code": code, "public_package": ""}
    varying = "*" if (first, last) == (0, LAST) else f"{first}-{last}"
    children = {"parent_path": parent, "first": first, "last": last}
    indices = (first, 7, 65_536, last)
    result: dict[str, Any] = {
        "range": "/".join(["m", *map(str, parent), varying, *map(str, suffix)]),
        "wallet": {
            "id": "deposits",
            "chain": chain,
            "key_id": "07" * 32,
            "ready": True,
            "path": path,
            "address": address,
            "key": {**key, "root_public_key": root, "root_chain_code": root_code},
            **({"suffixed_children": {**children, "suffix": suffix}} if suffix else {"children": children}),
        },
        "addresses": {str(index): key_at(chain, scheme, [*parent, index, *suffix])[2] for index in indices},
        "outside": [index for index in (first - 1, last + 1) if index >= 0],
    }
    if chain.startswith("ethereum:"):
        result["sweep_from_7"] = sweep(int(chain.partition(":")[2]), [*parent, 7, *suffix], address)
    return result


SELECTORS = {
    "valid": ["d", "d:7", "d/0", "d/2147483647", "d/to/7", "d/7/to/9"],
    "invalid": ["", "/7", "D/7", "d/", "d/07", "d/+7", "d/-1", "d/2147483648", "d/7/9", "d/to", "d/to/7/9", "d/7\n"],
}
print(json.dumps({"selectors": SELECTORS, "cases": [case(*wallet) for wallet in WALLETS]}, indent=2))
