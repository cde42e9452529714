"""The local Ethereum chain, and the encodings of both chains that payments use."""

import contextlib
import json
import os
import shutil
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

from party import free_port
from waiting import until

CHAIN_ID = 31337
GWEI = 10**9
WRAPPED_SOL = "spl:So11111111111111111111111111111111111111112"

_BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
#: PUSH0, PUSH0, REVERT.
_REVERTING_CODE = "0x5f5ffd"
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Chain(Enum):
    """A chain, by its name in the policy."""

    SOLANA = "solana:localnet"
    ETHEREUM = f"ethereum:{CHAIN_ID}"

    @property
    def coin(self) -> int:
        """The number of base units in one coin."""
        return 10**9 if self is Chain.SOLANA else 10**18


@dataclass(frozen=True)
class MinedTransaction:
    """A successful transaction in a block."""

    hash: str
    recipient: str
    amount: int


class RpcError(Exception):
    """An error answer of a JSON-RPC server."""


def find_anvil() -> str | None:
    return os.environ.get("QUORATE_ANVIL") or shutil.which("anvil")


def post(url: str, body: bytes) -> bytes:
    with _OPENER.open(urllib.request.Request(url, body, {"Content-Type": "application/json"}), timeout=60) as response:
        return bytes(response.read())


def call(url: str, method: str, *parameters: object) -> Any:
    request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
    answer = json.loads(post(url, json.dumps(request).encode()))
    if "error" in answer:
        raise RpcError(f"{method} failed: {answer['error']}")
    return answer["result"]


def is_serving(url: str) -> bool:
    try:
        return bool(call(url, "eth_chainId"))
    except OSError:
        return False


def base58(data: bytes) -> str:
    number, digits = int.from_bytes(data, "big"), ""
    while number:
        number, digit = divmod(number, 58)
        digits = _BASE58[digit] + digits
    return "1" * (len(data) - len(data.lstrip(b"\0"))) + digits


def unsigned_transaction(nonce: int, recipient: str, amount: int) -> str:
    """Returns the signing payload of an EIP-1559 transfer, in hex."""
    numbers = b"".join(_rlp_number(number) for number in (CHAIN_ID, nonce, GWEI, 10 * GWEI, 21_000))
    no_data, no_access_list = _rlp(0x80, b""), _rlp(0xC0, b"")
    fields = numbers + _rlp(0x80, bytes.fromhex(recipient[2:])) + _rlp_number(amount) + no_data + no_access_list
    return "02" + _rlp(0xC0, fields).hex()


def _rlp_number(number: int) -> bytes:
    data = number.to_bytes((number.bit_length() + 7) // 8, "big")
    return data if 0 < number < 0x80 else _rlp(0x80, data)


def _rlp(offset: int, payload: bytes) -> bytes:
    """Prefixes a payload of at most 255 bytes."""
    return bytes([offset + len(payload)] if len(payload) < 56 else [offset + 56, len(payload)]) + payload


class Anvil:
    """An anvil process that mines each transaction at once."""

    def __init__(self, binary: str, log: Path) -> None:
        port = free_port()
        self.url = f"http://127.0.0.1:{port}"
        self._scanned = 0
        with log.open("ab") as file:
            command = [binary, "--host", "127.0.0.1", "--port", str(port), "--accounts", "1", "--quiet"]
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        self._closed = threading.Event()
        threading.Thread(target=self._watch_mempool, daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        self._process.kill()
        self._process.wait()

    def wait_until_ready(self) -> None:
        until("anvil answers", lambda: is_serving(self.url))

    def checksummed(self, address: bytes) -> str:
        """Returns the EIP-55 form. The standard library has no Keccak, so anvil hashes."""
        digits = address.hex()
        digest = self._call("web3_sha3", "0x" + digits.encode().hex())[2:42]
        return "0x" + "".join(a.upper() if b >= "8" else a for a, b in zip(digits, digest, strict=True))

    def fund(self, address: str) -> None:
        self._call("anvil_setBalance", address, hex(10**6 * Chain.ETHEREUM.coin))

    def balance(self, address: str) -> int:
        return int(self._call("eth_getBalance", address, "latest"), 16)

    def drop_pending(self) -> None:
        self._call("anvil_dropAllTransactions")

    def set_nonce(self, address: str, nonce: int) -> None:
        self._call("anvil_setNonce", address, hex(nonce))

    def set_reverting(self, address: str, is_reverting: bool) -> None:
        """Makes every payment to an address revert, or succeed again."""
        self._call("anvil_setCode", address, _REVERTING_CODE if is_reverting else "0x")

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Keeps transactions pending, and mines them at the end."""
        self._call("evm_setAutomine", False)
        yield
        self._call("evm_mine")
        self._call("evm_setAutomine", True)

    def broadcast(self, signed: str) -> None:
        """Sends a transaction and mines a block."""
        self._call("eth_sendRawTransaction", "0x" + signed)
        self._call("evm_mine")

    def new_transactions(self) -> Iterator[MinedTransaction]:
        """Yields the successful transactions that were mined since the last call."""
        height = int(self._call("eth_blockNumber"), 16)
        while self._scanned < height:
            self._scanned += 1
            for mined in self._call("eth_getBlockByNumber", hex(self._scanned), True)["transactions"]:
                if self._call("eth_getTransactionReceipt", mined["hash"])["status"] == "0x1":
                    yield MinedTransaction(mined["hash"], mined["to"], int(mined["value"], 16))

    def _watch_mempool(self) -> None:
        while not self._closed.wait(1):
            # Anvil may be starting or stopping, or may mine the transaction meanwhile.
            with contextlib.suppress(OSError, RpcError):
                self._resend_stranded()

    def _resend_stranded(self) -> None:
        """Anvil 1.7 can queue a transaction for good if it arrives while its predecessor is being mined."""
        for sender, queued in self._call("txpool_content")["queued"].items():
            nonce = int(self._call("eth_getTransactionCount", sender, "latest"), 16)
            if str(nonce) in queued:
                stranded = [self._call("eth_getRawTransactionByHash", it["hash"]) for it in queued.values()]
                self._call("anvil_removePoolTransactions", sender)
                for signed in stranded:
                    self._call("eth_sendRawTransaction", signed)

    def _call(self, method: str, *parameters: object) -> Any:
        return call(self.url, method, *parameters)
