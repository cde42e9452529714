"""A Bitcoin node in regtest mode, with embit's addresses and signatures."""

import os
from collections import defaultdict
from functools import cache

from chain_node import rpc
from embit import script
from embit.bip32 import HDKey
from embit.networks import NETWORKS
from embit.psbt import PSBT, DerivationPath, InputScope, OutputScope
from embit.transaction import Transaction, TransactionInput, TransactionOutput
from policy_eval import Intent, tagged

from .model import Asset, AssetEntry, KeyPath, Owner, Request, UnsignedTransaction

BTC = 10**8
FEE = 2_000
OP_TRUE = b"\x51"
FAUCET = script.p2wsh(script.Script(OP_TRUE))
THIRD_PARTY = script.Script(b"\x00\x14" + b"\x71" * 20)


class BitcoinRuntime:
    chain = "bitcoin:regtest"
    has_change = True
    max_payments = 3

    def __init__(self, url: str, root: HDKey, is_taproot: bool) -> None:
        self.assets: dict[Asset, AssetEntry] = {"coin": AssetEntry("BTC", "native", 8, BTC // 100)}
        self.url = url
        self.root = root
        self.is_taproot = is_taproot
        self.key = cache(root.derive)
        self.script = cache(self.derive_script)

        first_block = rpc(url, "generatetodescriptor", 101, f"raw({FAUCET.data.hex()})")[0]
        self.coinbase = bytes.fromhex(rpc(url, "getblock", first_block)["tx"][0])
        self.blocks: list[str] = []
        # Mined outputs by script, until the node reports them as spent.
        self.outputs: defaultdict[bytes, list[tuple[Transaction, int]]] = defaultdict(list)

    def reset(self) -> None:
        if self.blocks:
            rpc(self.url, "invalidateblock", self.blocks[0])
        self.blocks.clear()
        self.outputs.clear()
        self.faucet_coin = (self.coinbase, 50 * BTC)

    def derive_script(self, owner: Owner) -> script.Script:
        if owner is None:
            return THIRD_PARTY
        public_key = self.key(owner).get_public_key()
        return script.p2tr(public_key) if self.is_taproot else script.p2wpkh(public_key)

    def address(self, owner: Owner) -> str:
        return str(self.script(owner).address(NETWORKS["regtest"]))

    def coins(self, owner: Owner) -> list[tuple[Transaction, int]]:
        outputs = self.outputs[self.script(owner).data]
        outputs[:] = [(parent, index) for parent, index in outputs if rpc(self.url, "gettxout", parent.txid().hex(), index, False)]
        return outputs

    def balance(self, owner: Owner, asset: Asset) -> int:
        return sum(parent.vout[index].value for parent, index in self.coins(owner))

    def mine(self, transaction: Transaction) -> None:
        # A random coinbase output keeps the block from repeating an invalidated one.
        block = rpc(self.url, "generateblock", f"raw(6a08{os.urandom(8).hex()})", [transaction.serialize().hex()])
        self.blocks.append(block["hash"])
        for index, output in enumerate(transaction.vout):
            self.outputs[output.script_pubkey.data].append((transaction, index))

    def fund(self, path: KeyPath, asset: Asset, amount: int) -> None:
        txid, value = self.faucet_coin
        outputs = [TransactionOutput(value - amount, FAUCET), TransactionOutput(amount, self.script(path))]
        transaction = Transaction(vin=[TransactionInput(txid, 0, witness=script.Witness([OP_TRUE]))], vout=outputs)
        self.mine(transaction)
        self.faucet_coin = (transaction.txid(), value - amount)

    def add_path(self, scope: InputScope | OutputScope, path: KeyPath) -> None:
        public_key = self.key(path).get_public_key()
        origin = DerivationPath(self.root.my_fingerprint, list(path))
        if self.is_taproot:
            scope.taproot_bip32_derivations[public_key] = ([], origin)
        else:
            scope.bip32_derivations[public_key] = origin

    def build(self, request: Request, transfer: Intent | None) -> UnsignedTransaction:
        coins = [(path, parent, index) for path in request.sources for parent, index in self.coins(path)]
        remainder = sum(parent.vout[index].value for _, parent, index in coins) - sum(amount for _, amount in request.payments) - FEE
        inputs = [TransactionInput(parent.txid(), index) for _, parent, index in coins]
        outputs = [TransactionOutput(amount, self.script(owner)) for owner, amount in [*request.payments, (request.change, remainder)]]

        psbt = PSBT(Transaction(vin=inputs, vout=outputs))
        for scope, (path, parent, index) in zip(psbt.inputs, coins, strict=True):
            scope.non_witness_utxo = parent
            scope.witness_utxo = parent.vout[index]
            self.add_path(scope, path)
        for scope, (owner, _) in zip(psbt.outputs[:-1], request.payments, strict=True):
            if owner is not None and not request.is_variant:
                self.add_path(scope, owner)
        self.add_path(psbt.outputs[-1], request.change)

        conflict_key = tagged("conflict-key", b"outpoint", self.chain.encode(), inputs[0].txid.hex().encode(), inputs[0].vout.to_bytes(4))
        return UnsignedTransaction(psbt.serialize(), conflict_key, lambda: self.execute(psbt))

    def execute(self, psbt: PSBT) -> None:
        psbt.sign_with(self.root)
        signed = psbt.tx
        for tx_input, scope in zip(signed.vin, psbt.inputs, strict=True):
            items = [item for key, signature in scope.partial_sigs.items() for item in (signature, key.sec())]
            tx_input.witness = scope.final_scriptwitness or script.Witness(items)
        self.mine(signed)
