"""anvil with a token and an NFT collection, with embit's derivation and eth-keys' addresses and signatures."""

from functools import cache

import rlp
from chain_node import rpc
from embit.bip32 import HDKey
from eth_keys.datatypes import PrivateKey
from evm_world import CHAIN_ID, ETHER, Call, RpcError, address_in, calldata
from policy_eval import Intent, tagged

from .model import NFT_ITEMS, Asset, AssetEntry, KeyPath, Owner, Request, UnsignedTransaction

GAS_PRICE = 10**10
THIRD_PARTY = address_in("71" * 20)
TOKEN = address_in("72" * 20)
COLLECTION = address_in("73" * 20)
# Minimal contracts, so that no compiler is needed. evm_differential.py runs published ones.
CODE = {
    TOKEN: (
        "6020360335",  # amount = the last argument
        "803354033355",  # storage[caller] -= amount
        "6040360335",  # to = the argument before it
        "805482019055",  # storage[to] += amount
    ),
    COLLECTION: (
        "604435543314600a57fe5b",  # require storage[id] == caller
        "60243560443555",  # storage[id] = to
    ),
}


class EvmRuntime:
    chain = f"ethereum:{CHAIN_ID}"
    has_change = False
    max_payments = 1

    def __init__(self, url: str, root: HDKey) -> None:
        self.assets: dict[Asset, AssetEntry] = {
            "coin": AssetEntry("ETH", "native", 18, ETHER // 10),
            "token": AssetEntry("TOK", f"erc20:{TOKEN}", 6, 10**8),
            "nft": AssetEntry("ART", f"erc20:{COLLECTION}", 0, 1),
        }
        self.url = url
        self.key = cache(lambda path: PrivateKey(root.derive(path).secret))
        for contract, code in CODE.items():
            rpc(url, "anvil_setCode", contract, "0x" + "".join(code))
        self.snapshot = rpc(url, "evm_snapshot")

    def reset(self) -> None:
        rpc(self.url, "evm_revert", self.snapshot)
        self.snapshot = rpc(self.url, "evm_snapshot")

    def address(self, owner: Owner) -> str:
        return THIRD_PARTY if owner is None else str(self.key(owner).public_key.to_checksum_address())

    def read(self, method: str, *parameters: str) -> int:
        return int(rpc(self.url, method, *parameters, "latest"), 16)

    def balance(self, owner: Owner, asset: Asset) -> int:
        address = self.address(owner)
        if asset == "coin":
            return self.read("eth_getBalance", address)
        if asset == "token":
            return self.read("eth_getStorageAt", TOKEN, address)
        return sum(self.read("eth_getStorageAt", COLLECTION, hex(item)) == int(address, 16) for item in NFT_ITEMS)

    def fund(self, path: KeyPath, asset: Asset, amount: int) -> None:
        address = self.address(path)
        if asset == "coin":
            rpc(self.url, "anvil_setBalance", address, hex(self.balance(path, asset) + amount))
        elif asset == "token":
            rpc(self.url, "anvil_setStorageAt", TOKEN, address, f"0x{self.balance(path, asset) + amount:064x}")
        else:
            rpc(self.url, "anvil_setStorageAt", COLLECTION, hex(amount), f"0x{int(address, 16):064x}")

    def call(self, request: Request) -> Call:
        [(owner, amount)] = request.payments
        recipient = self.address(owner)
        if request.asset == "coin":
            return Call(recipient, value=amount)
        if request.asset == "token" and not request.is_variant:
            return Call(TOKEN, calldata("transfer(address,uint256)", recipient, amount))

        function = "transferFrom" if request.is_variant else "safeTransferFrom"
        data = calldata(f"{function}(address,address,uint256)", self.address(request.sources[0]), recipient, amount)
        return Call(TOKEN if request.asset == "token" else COLLECTION, data)

    def build(self, request: Request, transfer: Intent | None) -> UnsignedTransaction:
        [source] = request.sources
        call = self.call(request)
        nonce = self.read("eth_getTransactionCount", self.address(source))
        gas = 65_000 if call.data else 21_000
        unsigned = [CHAIN_ID, nonce, GAS_PRICE, GAS_PRICE, gas, bytes.fromhex(call.to[2:]), call.value, call.data, []]
        payload = b"\x02" + rlp.encode(unsigned)

        def execute() -> None:
            signed = b"\x02" + rlp.encode([*unsigned, *self.key(source).sign_msg(payload).vrs])
            transaction = rpc(self.url, "eth_sendRawTransaction", "0x" + signed.hex())
            rpc(self.url, "evm_mine")
            if rpc(self.url, "eth_getTransactionReceipt", transaction)["status"] != "0x1":
                raise RpcError(f"{call} reverted")

        conflict_key = tagged("conflict-key", b"nonce", self.chain.encode(), self.address(source).encode(), nonce.to_bytes(8))
        return UnsignedTransaction(payload, conflict_key, execute)
