"""Verifies the transactions that `quorate demo` signed, in any mode, with independent third-party libraries.

solders reads the Solana transactions, eth-account recovers the senders of the Ethereum transactions, embit reads the Bitcoin ones and
verifies their signatures, tronpy recovers the sender of the Tron transaction,
bip-utils derives the wallets' addresses from the root keys by BIP 32. Where one transaction replaces another
one, both are checked against the chain's replacement rules. Bitcoin's own consensus code runs the Bitcoin transactions in the end-to-end
tests (bitcoinconsensus).
"""

import hashlib
import json
import sys

from bip_utils import Bip32KeyData, Bip32Slip10Secp256k1, EthAddrEncoder, P2TRAddrEncoder, P2WPKHAddrEncoder, TrxAddrEncoder
from embit.ec import PublicKey, SchnorrSig
from embit.psbt import PSBT
from embit.transaction import Transaction
from eth_account import Account
from eth_account.typed_transactions import TypedTransaction
from hexbytes import HexBytes
from solders import system_program
from solders.instruction import AccountMeta, Instruction
from solders.message import to_bytes_versioned
from solders.pubkey import Pubkey
from solders.token import ID as TOKEN
from solders.token.associated import get_associated_token_address
from solders.transaction import VersionedTransaction
from tronpy.abi import trx_abi
from tronpy.keys import Signature, to_base58check_address, to_raw_address

# Minimum fee increase for a replacement: in satoshi per virtual byte on Bitcoin, and in per cent on Ethereum.
RELAY_FEE = 1
PRICE_BUMP = 10
USDC = Pubkey.from_string("EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v")
USDT = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t"
HRP = {"bitcoin:mainnet": "bc", "bitcoin:testnet": "tb", "bitcoin:signet": "tb", "bitcoin:regtest": "bcrt"}


def derived(wallet):
    """The address of a secp256k1 wallet, from its root key alone."""
    data = Bip32KeyData(chain_code=bytes.fromhex(wallet["root_chain_code"]))
    root = Bip32Slip10Secp256k1.FromPublicKey(bytes.fromhex(wallet["root_public_key"]), data)
    key = root
    for step in wallet["path"].split("/")[1:]:
        key = key.ChildKey(int(step))
    public = key.PublicKey().KeyObject()
    chain = wallet["chain"]
    if chain.startswith("ethereum:"):
        return EthAddrEncoder.EncodeKey(public)
    if chain.startswith("tron:"):
        return TrxAddrEncoder.EncodeKey(public)
    encoder = P2TRAddrEncoder if wallet["scheme"] == "bip340" else P2WPKHAddrEncoder
    return encoder.EncodeKey(public, hrp=HRP[chain])


def instructions(message):
    keys = message.account_keys
    for compiled in message.instructions:
        accounts = [
            AccountMeta(keys[i], message.is_signer(i), True) for i in compiled.accounts
        ]
        yield Instruction(keys[compiled.program_id_index], bytes(compiled.data), accounts)


def late_approval(message):
    """Checks that the transaction uses the wallet's durable nonce and pays 5 SOL."""
    payer = message.account_keys[0]
    advance, transfer = instructions(message)
    used = system_program.decode_advance_nonce_account(advance)
    return {
        "advances a nonce account first": used["nonce_pubkey"]
        == Pubkey.create_with_seed(payer, "quorate", system_program.ID),
        "has the wallet as the nonce's authority": used["authorized_pubkey"] == payer,
        "pays 5 SOL": system_program.decode_transfer(transfer)["lamports"] == 5_000_000_000,
    }


def usdc_to_new_recipient(message):
    """Opens the payee's account for USDC where there is none, and pays 250 into it."""
    payer = message.account_keys[0]
    opening, transfer = instructions(message)
    owner, source, account = opening.accounts[2].pubkey, *(transfer.accounts[i].pubkey for i in (0, 2))
    return {
        "opens an account if there is none": bytes(opening.data) == b"\x01",
        "pays into the account that it opens": opening.accounts[1].pubkey == account,
        "which is where wallets look for USDC": account == get_associated_token_address(owner, USDC),
        "pays out of the wallet's own account": source == get_associated_token_address(payer, USDC),
        "pays 250 USDC": transfer.program_id == TOKEN
        and bytes(transfer.data) == b"\x0c" + (250_000_000).to_bytes(8, "little") + b"\x06",
    }


CLAIMS = {"late-approval": late_approval, "usdc-to-new-recipient": usdc_to_new_recipient}


def solana(request, wallets):
    signed = bytes.fromhex(request["signed_tx"])
    transaction = VersionedTransaction.from_bytes(signed)
    message = to_bytes_versioned(transaction.message)
    addresses = {wallet["address"] for wallet in wallets}
    claims = CLAIMS.get(request["name"], lambda _: {})
    return claims(transaction.message) | {
        "re-encodes byte for byte": bytes(transaction) == signed,
        "carries the submitted message": message == bytes.fromhex(request["unsigned_tx"]),
        "is paid by a wallet of the demo": str(transaction.message.account_keys[0]) in addresses,
        "signature verifies": transaction.verify_with_results() == [True],
        "same signature as reported": bytes(transaction.signatures[0]) == bytes.fromhex(request["signature"]),
    }


def ethereum(request, wallets):
    signed = HexBytes(request["signed_tx"])
    fields = TypedTransaction.from_bytes(signed).as_dict()
    sender = Account.recover_transaction(signed)
    return {
        "recovers to a wallet of the demo": sender in {wallet["address"] for wallet in wallets},
        "is for the wallet's chain": "ethereum:%d" % int(fields["chainId"]) == request["chain"],
        "s is in the lower half": int(fields["s"]) <= 0x7FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF5D576E7357A4501DDFE92F46681B20A0,
    }


def tron(request: dict[str, str], wallets: list[dict[str, str]]) -> dict[str, bool]:
    """Checks that the transaction pays 250 USDT, and that the wallet signed its id."""
    raw, signed = bytes.fromhex(request["unsigned_tx"]), bytes.fromhex(request["signed_tx"])
    signature = signed[-65:]
    signer = Signature(signature[:64] + bytes([signature[64] - 27])).recover_public_key_from_msg_hash(hashlib.sha256(raw).digest())
    data = bytes.fromhex("a9059cbb") + trx_abi.encode_single("(address,uint256)", [to_base58check_address("41" + "ee" * 20), 250_000_000])
    # The fields owner_address, contract_address and data of TriggerSmartContract.
    call = b"\x0a\x15" + to_raw_address(signer.to_base58check_address()) + b"\x12\x15" + to_raw_address(USDT) + b"\x22\x44" + data
    return {
        "recovers to a wallet of the demo": signer.to_base58check_address() in {wallet["address"] for wallet in wallets},
        "carries the submitted transaction": signed == bytes([0x0A, len(raw) % 128 + 128, len(raw) // 128]) + raw + b"\x12\x41" + signature,
        "pays 250 USDT from the signer's account": call in raw,
    }


def spent(request):
    """The PSBT of a request, and the outputs that its inputs spend."""
    psbt = PSBT.parse(bytes.fromhex(request["unsigned_tx"]))
    return psbt, [entry.utxo for entry in psbt.inputs]


def bitcoin(request, wallets):
    signed = Transaction.parse(bytes.fromhex(request["signed_tx"]))
    psbt, outputs = spent(request)
    scripts, values = [output.script_pubkey for output in outputs], [output.value for output in outputs]

    def verifies(index, signature):
        # The output holds the key that signs, after the version and length bytes.
        key = PublicKey.from_xonly(scripts[index].data[2:])
        return key.schnorr_verify(SchnorrSig(signature), signed.sighash_taproot(index, scripts, values))

    witnesses = [entry.witness.items for entry in signed.vin]
    return {
        "is the transaction of the psbt": signed.txid() == psbt.tx.txid(),
        "signs two inputs": len(witnesses) == 2,
        "carries every signature": witnesses == [[bytes.fromhex(s)] for s in request["signatures"]],
        "every signature verifies": all(verifies(index, items[0]) for index, items in enumerate(witnesses)),
    }


def replaced_on_ethereum(request, earlier):
    """Checks that Ethereum nodes would accept the request as a replacement."""
    new, old = (TypedTransaction.from_bytes(HexBytes(r["signed_tx"])).as_dict() for r in (request, earlier))
    same = ("chainId", "nonce", "to", "value", "data")
    prices = ("maxFeePerGas", "maxPriorityFeePerGas")
    return {
        "is the same payment with the same nonce": all(new[field] == old[field] for field in same),
        "offers enough more for gas": all(100 * new[f] >= (100 + PRICE_BUMP) * old[f] for f in prices),
    }


def replaced_on_bitcoin(request, earlier):
    """The rules of BIP 125."""

    def read(one):
        psbt, outputs = spent(one)
        base, whole = len(psbt.tx.serialize()), len(one["signed_tx"]) // 2
        return {
            "inputs": {(entry.txid, entry.vout) for entry in psbt.tx.vin},
            "signals": any(entry.sequence < 0xFFFFFFFE for entry in psbt.tx.vin),
            # The wallet's own outputs are those whose key the psbt names.
            "payments": {
                (bytes(out.script_pubkey.data), out.value)
                for out, said in zip(psbt.tx.vout, psbt.outputs)
                if not said.taproot_bip32_derivations
            },
            "fee": sum(output.value for output in outputs) - sum(out.value for out in psbt.tx.vout),
            "vsize": -(-(3 * base + whole) // 4),
        }

    new, old = read(request), read(earlier)
    return {
        "the first one says that it may be replaced": old["signals"],
        "spends the same outputs": new["inputs"] == old["inputs"],
        "pays the same recipients": new["payments"] == old["payments"] and len(new["payments"]) > 0,
        "has a higher fee rate": new["fee"] * old["vsize"] > old["fee"] * new["vsize"],
        "pays for being relayed": new["fee"] >= old["fee"] + RELAY_FEE * new["vsize"],
    }


def lifecycle(steps):
    """The keys and chain codes of every step are those of the first, and the epoch only grows."""
    facts = ("name", "public_key", "chain_code")
    first = [[key[fact] for fact in facts] for key in steps[0]["keys"]]
    for before, after in zip(steps, steps[1:]):
        now = [[key[fact] for fact in facts] for key in after["keys"]]
        yield after["step"], {
            "the same public keys as at the beginning": now == first,
            "another epoch than before": all(
                new["epoch"] > old["epoch"] for old, new in zip(before["keys"], after["keys"])
            ),
        }


def main(path: str) -> int:
    with open(path, encoding="utf-8") as handle:
        demo = json.load(handle)
    good = True

    def report(name, checks):
        nonlocal good
        for check, ok in checks.items():
            print(f"{name}: {check}: {'yes' if ok else 'NO'}")
            good = good and ok

    families = {"solana": solana, "ethereum": ethereum, "bitcoin": bitcoin}
    if any(wallet["chain"].startswith("tron:") for wallet in demo["wallets"]):
        families["tron"] = tron
    replaced = {"ethereum": replaced_on_ethereum, "bitcoin": replaced_on_bitcoin}
    requests = {request["name"]: request for request in demo["requests"]}
    counts = dict.fromkeys(families, 0)
    for wallet in demo["wallets"]:
        if wallet["scheme"] != "ed25519":
            report(wallet["name"], {"address equals an independent BIP 32 derivation": derived(wallet) == wallet["address"]})
    steps = demo.get("lifecycle", [])
    if steps:
        roots = {wallet["root_public_key"] for wallet in demo["wallets"]}
        report("lifecycle", {"wallets are those of the keys": roots == {key["public_key"] for key in steps[0]["keys"]}})
        for step, checks in lifecycle(steps):
            report(step, checks)
        for step in steps:
            signed = {r["chain"].split(":")[0] for r in demo["requests"]
                      if r["outcome"] == "released" and r["name"].startswith(step["step"] + "-")}
            report(step["step"], {"every chain was signed for": signed == set(families)})
    for request in demo["requests"]:
        if request["outcome"] == "released":
            family = request["chain"].split(":")[0]
            wallets = [wallet for wallet in demo["wallets"] if wallet["chain"] == request["chain"]]
            report(request["name"], families[family](request, wallets))
            if request["replaces"]:
                report(request["name"], replaced[family](request, requests[request["replaces"]]))
            counts[family] += 1
        else:
            report(request["name"], {"refused without a signature": not (request["signature"] or request["signed_tx"])})
    if any(check["name"] == "coordinator-1-killed" for check in demo["checks"]):
        # The multi-coordinator demo makes only Solana transfers.
        counts = {"solana": counts["solana"]}
    elif not steps:
        found = {r["chain"].split(":")[0] for r in demo["requests"] if r["replaces"]}
        report("demo", {"raised a fee on both chains that have replacements": found == set(replaced)})
        report("demo", {f"released {name}": name in requests for name in [*CLAIMS, "tron-usdt"]})
    report("demo", {f"released something on {family}": count > 0 for family, count in counts.items()})
    report("demo", {check["name"]: check["ok"] for check in demo["checks"]})
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
