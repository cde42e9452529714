"""Writes wallets.json: transactions as wallet software hands them over, and what they do according to their maker.

pip install bdkpython==3.1.1 embit==0.8.0 && python3 generate.py

The wallet is account 0 of the test vectors of BIP 84, watch-only, on the regression test network.
"""
import base64, hashlib, json, pathlib

import bdkpython as bdk
from embit import bip32, script, transaction
from embit.networks import NETWORKS
from embit.psbt import PSBT

REGTEST = NETWORKS["regtest"]
ZPRV = "zprvAdG4iTXWBoARxkkzNpNh8r6Qag3irQB8PzEMkAFeTRXxHpbF9z4QgEvBRmfvqWvGp42t42nvgGpNgYSJA9iefm1yYNZKEm7z6qUWCroSQnE"
account = bip32.HDKey.from_string(ZPRV)
account.version = REGTEST["xprv"]
TPUB = account.to_public().to_base58(REGTEST["xpub"])
ORIGIN = "[73c5da0a/84h/0h/0h]"
cases = []


def stranger(n, kind=script.p2wpkh):
    return kind(bip32.HDKey.from_seed(bytes([n % 256, n // 256]) * 16)).address(REGTEST)


def wallet(coins, origin="", kind="wpkh", tag=""):
    """A watch-only wallet that was paid these amounts, all by one transaction, whose signature is nonsense."""
    descriptors = [bdk.Descriptor(f"{kind}({origin}{TPUB}/{n}/*)", bdk.NetworkKind.TEST) for n in (0, 1)]
    made = bdk.Wallet(*descriptors, bdk.Network.REGTEST, bdk.Persister.new_in_memory())
    paid = [(made.reveal_next_address(bdk.KeychainKind.EXTERNAL).address, sats) for sats in coins]
    source = hashlib.sha256(repr((coins, origin, kind, tag)).encode()).digest()
    vin = [transaction.TransactionInput(source, 1, witness=script.Witness([b"\x30" * 71, b"\x02" * 33]))]
    vout = [transaction.TransactionOutput(sats, script.address_to_scriptpubkey(str(to))) for to, sats in paid]
    funding = transaction.Transaction(version=2, vin=vin, vout=vout, locktime=0)
    made.apply_unconfirmed_txs([bdk.UnconfirmedTx(tx=bdk.Transaction(funding.serialize()), last_seen=1)])
    return made


def pay(made, payments, rate=5, change=lambda builder: builder):
    builder = bdk.TxBuilder().fee_rate(bdk.FeeRate.from_sat_per_vb(rate))
    for to, sats in payments:
        builder = builder.add_recipient(bdk.Address(to, bdk.Network.REGTEST).script_pubkey(), bdk.Amount.from_sat(sats))
    return change(builder).finish(made)


def drain(made, rate):
    """Everything into one coin of the same wallet."""
    to = made.next_unused_address(bdk.KeychainKind.INTERNAL).address.script_pubkey()
    return bdk.TxBuilder().drain_wallet().drain_to(to).fee_rate(bdk.FeeRate.from_sat_per_vb(rate)).finish(made)


def note(name, made, payments, kind="ecdsa", edit=None):
    raw = base64.b64decode(made.serialize())
    if edit:
        parsed = PSBT.parse(raw)
        raw = (edit(parsed) or parsed).serialize()
    cases.append({"name": name, "scheme": kind, "fee": made.fee(), "payments": payments, "psbt": base64.b64encode(raw).decode()})


def other_fields(psbt):
    """A proprietary and an unknown field everywhere."""
    for fields in (psbt, *psbt.inputs, *psbt.outputs):
        fields.unknown[b"\xfc\x06WALLET\x00"] = b"order 104729"
        fields.unknown[b"\x7a\x01"] = b"\x01"


def version_2(flags):
    def edit(psbt):
        made = PSBT(psbt.tx, version=2)
        for ours, theirs in ((made.inputs, psbt.inputs), (made.outputs, psbt.outputs)):
            for to, source in zip(ours, theirs):
                for field in ("witness_utxo", "non_witness_utxo", "bip32_derivations"):
                    if getattr(source, field, None):
                        setattr(to, field, getattr(source, field))
        made.unknown[b"\x06"] = bytes([flags])
        return made
    return edit


one = [(stranger(1), 40_000_000)]
coin = [150_000_000]
note("payment", pay(wallet(coin), one), one)
note("global xpub", pay(wallet(coin, "[00000000]"), one, change=lambda b: b.add_global_xpubs()), one)
note("key origin", pay(wallet(coin, ORIGIN), one), one)
note("key origin and global xpub", pay(wallet(coin, ORIGIN), one, change=lambda b: b.add_global_xpubs()), one)
note("origin of another standard", pay(wallet(coin, "[01020304/48h/1h/7h/2h]"), one), one)
note("other fields", pay(wallet(coin), one), one, edit=other_fields)
note("version 2, modifiable", pay(wallet(coin), one), one, edit=version_2(3))
note("consolidation", drain(wallet([210_000 + n for n in range(12)]), 1), [])
note("child pays for parent", drain(wallet([3_000_000]), 80), [])
note("taproot", pay(wallet(coin, ORIGIN, "tr"), one, change=lambda b: b.add_global_xpubs()), one, "bip340")
note("taproot consolidation", drain(wallet([210_000 + n for n in range(5)], kind="tr"), 1), [], "bip340")
kinds = [(stranger(n + 10, kind), 11_000_000 + n) for n, kind in enumerate((script.p2pkh, script.p2wpkh, script.p2tr))]
note("kinds of address", pay(wallet([5_000_000 + n for n in range(12)]), kinds), kinds)
hundred = [(stranger(1000 + n), 250_000 + n) for n in range(100)]
note("a hundred payments", pay(wallet([900_000_000]), hundred), hundred)
memo = b"=:ETH.ETH:0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed:0"
note("memo", pay(wallet(coin), one, change=lambda b: b.add_data(memo)), one)

out = pathlib.Path(__file__).parent / "wallets.json"
out.write_text(json.dumps(cases, indent=1) + "\n")
