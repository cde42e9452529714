"""A local anvil chain with the published bytecode of Safe, OpenZeppelin's tokens, WETH and the ERC-4337 entry point."""

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from eth_abi.abi import encode
from eth_abi.grammar import parse
from eth_account import Account
from eth_utils.address import to_checksum_address
from eth_utils.crypto import keccak

# The decoder knows WETH and MultiSendCallOnly by their addresses on the main network.
CHAIN_ID = 1
WETH = "0xC02aaA39b223FE8D0A0e5C4F27eAD9083C756Cc2"
MULTI_SEND = "0x9641d764fc13c8B624c04430C7356C1C7C8102e2"
ZERO = "0x" + "00" * 20
ETHER = 10**18
UNLIMITED = 2**256 - 1
# The collection has this many items for each account that the wallet controls.
ITEMS = 4

# Amounts by sender, recipient and asset.
Flows = Counter[tuple[str, str, str]]


@dataclass(frozen=True)
class Call:
    to: str
    data: bytes = b""
    value: int = 0


def calldata(signature: str, *arguments: Any) -> bytes:
    types = [it.to_type_str() for it in parse(signature[signature.index("(") :]).components] if arguments else []
    return bytes(keccak(text=signature)[:4] + encode(types, arguments))


def address_in(word: str) -> str:
    return str(to_checksum_address(word[-40:]))


class RpcError(Exception):
    """An error response of anvil."""


class World:
    """The wallet owns a Safe, which owns a second Safe, and a smart account. All four hold every asset."""

    def __init__(self, port: int, packages: Path) -> None:
        self.connection, self.packages = HTTPConnection("127.0.0.1", port, timeout=60), packages
        self.key = Account.from_key(b"\x07" * 32)
        self.wallet: str = self.key.address
        self.operator = address_in("aa" * 20)
        for account in (self.wallet, self.operator):
            self.fund(account)

        preset = "@openzeppelin/contracts/build/contracts/ERC{}.json"
        self.tokens = [self.deploy(preset.format("20PresetMinterPauser"), ["string"] * 2, name, name) for name in "AB"]
        self.collection = self.deploy(preset.format("721PresetMinterPauserAutoId"), ["string"] * 3, "C", "C", "")
        self.multi_token = self.deploy(preset.format("1155PresetMinterPauser"), ["string"], "")
        self.batcher = self.create(bytes.fromhex(next(packages.glob("*_Batcher.bin")).read_text()))
        safe = "@safe-global/safe-contracts/build/artifacts/contracts/{0}/{1}.sol/{1}.json"
        self.place(WETH, self.deploy("@uniswap/v2-periphery/build/WETH9.json"))
        self.place(MULTI_SEND, self.deploy(safe.format("libraries", "MultiSendCallOnly")))
        singleton, factory = self.deploy(safe.format(".", "Safe")), self.deploy(safe.format("proxies", "SafeProxyFactory"))
        handler = self.deploy(safe.format("handler", "CompatibilityFallbackHandler"))

        def new_safe(owner: str) -> str:
            setup = calldata("setup(address[],uint256,address,bytes,address,address,uint256,address)", [owner], 1, ZERO, b"", handler, ZERO, 0, ZERO)
            return self.created_by(self.operator, Call(factory, calldata("createProxyWithNonce(address,bytes,uint256)", singleton, setup, 0)))

        self.safe = new_safe(self.wallet)
        self.inner_safe = new_safe(self.safe)
        self.entry_point = self.deploy("@account-abstraction/contracts/artifacts/EntryPoint.json")
        accounts = self.deploy("@account-abstraction/contracts/artifacts/SimpleAccountFactory.json", ["address"], self.entry_point)
        creator = address_in(self.read(self.operator, Call(self.entry_point, calldata("senderCreator()"))))
        self.fund(creator)
        self.smart_account = self.created_by(creator, Call(accounts, calldata("createAccount(address,uint256)", self.wallet, 0)))

        self.controlled = [self.wallet, self.safe, self.inner_safe, self.smart_account]
        for account in self.controlled:
            self.endow(account)

    def rpc(self, method: str, *parameters: Any) -> Any:
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
        self.connection.request("POST", "/", body, {"content-type": "application/json"})
        answer = json.load(self.connection.getresponse())
        if "error" in answer:
            raise RpcError(answer["error"])
        return answer["result"]

    def receipt(self, transaction: str) -> Any:
        self.rpc("evm_mine")
        return self.rpc("eth_getTransactionReceipt", transaction)

    def send(self, sender: str, call: Call) -> Any:
        """Sends a transaction without a signature, and returns its receipt."""
        fields = {"from": sender, "to": call.to or None, "data": "0x" + call.data.hex(), "value": hex(call.value), "gas": hex(25_000_000)}
        return self.receipt(self.rpc("eth_sendTransaction", fields))

    def must_send(self, sender: str, call: Call) -> Any:
        receipt = self.send(sender, call)
        if receipt["status"] != "0x1":
            raise RpcError(f"setup failed: {sender} could not call {call}")
        return receipt

    def read(self, sender: str, call: Call) -> str:
        return str(self.rpc("eth_call", {"from": sender, "to": call.to, "data": "0x" + call.data.hex()}, "latest"))

    def created_by(self, sender: str, call: Call) -> str:
        created = address_in(self.read(sender, call))
        self.must_send(sender, call)
        return created

    def create(self, code: bytes) -> str:
        return address_in(self.must_send(self.operator, Call("", code))["contractAddress"])

    def deploy(self, artifact: str, types: list[str] | None = None, *arguments: Any) -> str:
        code = json.loads((self.packages / "node_modules" / artifact).read_text())["bytecode"]
        return self.create(bytes.fromhex(code.removeprefix("0x")) + encode(types or [], arguments))

    def place(self, address: str, deployed: str) -> None:
        self.rpc("anvil_setCode", address, self.rpc("eth_getCode", deployed, "latest"))

    def fund(self, account: str) -> None:
        self.rpc("anvil_setBalance", account, hex(1000 * ETHER))

    def endow(self, account: str) -> None:
        self.fund(account)
        self.must_send(account, Call(WETH, calldata("deposit()"), 100 * ETHER))
        for token in self.tokens:
            self.must_send(self.operator, Call(token, calldata("mint(address,uint256)", account, 10**15)))
            self.must_send(account, Call(token, calldata("approve(address,uint256)", self.batcher, UNLIMITED)))
        for _ in range(ITEMS):
            self.must_send(self.operator, Call(self.collection, calldata("mint(address)", account)))
        mint = calldata("mintBatch(address,uint256[],uint256[],bytes)", account, [1, 2], [10**6] * 2, b"")
        self.must_send(self.operator, Call(self.multi_token, mint))

    def effects(self, receipt: Any) -> tuple[Flows, Flows]:
        """Returns the transfers and the allowances of a mined transaction, from its call trace and its events."""
        transfers: Flows = Counter()
        allowances: Flows = Counter()
        trace = self.rpc("debug_traceTransaction", receipt["transactionHash"], {"tracer": "callTracer"})
        for frame in successful(trace):
            if frame["type"] != "DELEGATECALL":
                transfers[address_in(frame["from"]), address_in(frame["to"]), "native"] += int(frame.get("value", "0x0"), 16)
        for log in receipt["logs"]:
            event, parties = EVENTS.get(log["topics"][0]), [address_in(it) for it in log["topics"][1:]]
            asset, data = f"erc20:{address_in(log['address'])}", bytes.fromhex(log["data"][2:])
            words = [int.from_bytes(data[at : at + 32]) for at in range(0, len(data), 32)]
            if event == "Transfer":
                # ERC-721 indexes the item's id, and has no data.
                transfers[parties[0], parties[1], asset] += words[0] if words else 1
            elif event == "Withdrawal":
                transfers[parties[0], WETH, asset] += words[0]
            elif event == "TransferSingle":
                transfers[parties[1], parties[2], asset] += words[1]
            elif event == "TransferBatch":
                transfers[parties[1], parties[2], asset] += sum(words[words[1] // 32 + 1 :])
            elif event == "Approval" and words:
                allowances[parties[0], parties[1], asset] = words[0]
            elif event == "ApprovalForAll":
                allowances[parties[0], parties[1], asset] = UNLIMITED * words[0]
        return +transfers, +allowances


def successful(frame: Any) -> Iterator[Any]:
    if "error" not in frame:
        yield frame
        for inner in frame.get("calls", []):
            yield from successful(inner)


EVENTS = {
    "0x" + keccak(text=signature).hex(): signature.split("(")[0]
    for signature in (
        "Transfer(address,address,uint256)",
        "TransferSingle(address,address,address,uint256,uint256)",
        "TransferBatch(address,address,address,uint256[],uint256[])",
        "Withdrawal(address,uint256)",
        "Approval(address,address,uint256)",
        "ApprovalForAll(address,address,bool)",
    )
}
