"""Verifies the signatures of a proof of reserves with third-party libraries. It does not read the balances.

eth-account recovers the EIP-191 signers, solders verifies Solana's off-chain messages, and embit verifies the BIP 322 witnesses.
Only the challenge and each account's chain, address and printed signature are used.

Usage: verify_reserves.py FILE
"""

import base64
import hashlib
import json
import sys
from collections.abc import Callable

from embit import ec, script
from embit.transaction import SIGHASH, Transaction, TransactionInput, TransactionOutput
from eth_account import Account
from eth_account.messages import encode_defunct
from solders.pubkey import Pubkey
from solders.signature import Signature


def ethereum(address: str, text: bytes, signature: str) -> bool:
    return bool(Account.recover_message(encode_defunct(text), signature=signature) == address)


def solana(address: str, text: bytes, signature: str) -> bool:
    # Version 0, and format 0: printable ASCII.
    message = b"\xffsolana offchain\x00\x00" + len(text).to_bytes(2, "little") + text
    return Signature.from_string(signature).verify(Pubkey.from_string(address), message)


def bip322_to_sign(locking: script.Script, text: bytes) -> Transaction:
    tag = hashlib.sha256(b"BIP0322-signed-message").digest()
    commitment = script.Script(b"\x00\x20" + hashlib.sha256(tag + tag + text).digest())
    to_spend = Transaction(0, [TransactionInput(bytes(32), 0xFFFFFFFF, commitment, 0)], [TransactionOutput(0, locking)], 0)
    return Transaction(0, [TransactionInput(to_spend.txid(), 0, sequence=0)], [TransactionOutput(0, script.Script(b"\x6a"))], 0)


def bitcoin(address: str, text: bytes, signature: str) -> bool:
    locking = script.address_to_scriptpubkey(address)
    to_sign = bip322_to_sign(locking, text)
    match locking.script_type(), script.Witness.parse(base64.b64decode(signature.removeprefix("smp"), validate=True)).items:
        case "p2tr", [schnorr]:
            digest = to_sign.sighash_taproot(0, [locking], [0])
            return bool(ec.PublicKey.from_xonly(locking.data[2:]).schnorr_verify(ec.SchnorrSig(schnorr), digest))
        case "p2wpkh", [der, sec] if der[-1] == SIGHASH.ALL:
            key = ec.PublicKey.parse(sec)
            digest = to_sign.sighash_segwit(0, script.p2pkh(key), 0)
            return bool(script.p2wpkh(key).data == locking.data and key.verify(ec.Signature.parse(der[:-1]), digest))
    return False


VERIFIERS: dict[str, Callable[[str, bytes, str], bool]] = {"bitcoin": bitcoin, "ethereum": ethereum, "solana": solana}


def main(path: str) -> int:
    with open(path, encoding="utf-8") as handle:
        proof = json.load(handle)
    results: list[bool] = []
    for account in proof["accounts"]:
        chain, address = account["chain"], account["address"]
        text = f"Quorate proof of reserves v1. Address {address} on {chain}. Challenge: {proof['challenge']}"
        results.append(VERIFIERS[chain.split(":")[0]](address, text.encode("ascii"), account["signature"]))
        print(f"{chain} {address}: {'valid' if results[-1] else 'INVALID'}")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
