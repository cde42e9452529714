"""A model of java-tron's HTTP API on Nile, with the calls that the relayer makes.

tronpy parses every transaction and recovers its signer. Blocks advance with time. Every contract is a TRC-20 token. Paths that start
with `/test` set up the chain.
"""

import time
from collections import Counter

from json_server import Json, serve
from tronpy.keys import Signature, keccak256, sha256, to_hex_address
from tronpy.proto import tron_pb2

GENESIS = "0000000000000000d698d4192c56cb6be724a558448e2684802de4d6cd8690dc"
BLOCK_SECONDS = 0.1
SOLID_BLOCKS = 5
DAY_MS = 24 * 60 * 60 * 1000
ENERGY_PRICE, BYTE_PRICE, MEMO_PRICE = 100, 1_000, 1_000_000
TRANSFER, BALANCE_OF = (keccak256(it)[:4] for it in (b"transfer(address,uint256)", b"balanceOf(address)"))
TRANSFER_EVENT = keccak256(b"Transfer(address,address,uint256)")
TRX = ""


class RejectedError(Exception):
    """The code and message of a rejected broadcast."""


def word(address: str) -> str:
    return address[2:].rjust(64, "0")


def block_id(number: int) -> bytes:
    return number.to_bytes(8, "big") + sha256(str(number).encode())[8:] if number else bytes.fromhex(GENESIS)


class Chain:
    def __init__(self) -> None:
        self.started = time.monotonic()
        self.skipped_ms = 0
        self.balances: Counter[tuple[str, str]] = Counter()
        self.receipts: dict[str, Json] = {}
        self.energy = 30_000
        # The number of broadcasts that were accepted and lost, or None if none is lost.
        self.dropped: int | None = None

    def height(self, is_solid: bool = False) -> int:
        return 100_000 + int((time.monotonic() - self.started) / BLOCK_SECONDS) - SOLID_BLOCKS * is_solid

    def now_ms(self) -> int:
        return int(time.time() * 1000) + self.skipped_ms

    def block(self, number: int) -> Json:
        timestamp = self.now_ms() - int((self.height() - number) * BLOCK_SECONDS * 1000)
        header = {"number": number, "timestamp": timestamp} if number else {}
        return {"blockID": block_id(number).hex(), "block_header": {"raw_data": header}}

    def constant_call(self, request: Json) -> Json:
        token, data = request["contract_address"], bytes.fromhex(request["data"])
        if data[:4] == BALANCE_OF:
            return {"result": {"result": True}, "constant_result": [f"{self.balances[token, '41' + data[16:36].hex()]:064x}"]}
        if int.from_bytes(data[36:], "big") > self.balances[token, request["owner_address"]]:
            message = b"REVERT opcode executed".hex()
            return {"result": {"result": True, "message": message}, "constant_result": [""], "transaction": {"ret": [{"ret": "FAILED"}]}}
        # Like USDT, the token returns false when it succeeds.
        return {"result": {"result": True}, "energy_used": self.energy, "constant_result": ["00" * 32], "transaction": {"ret": [{}]}}

    def move(self, asset: str, source: str, destination: str, amount: int) -> None:
        if self.balances[asset, source] < amount:
            raise RejectedError("CONTRACT_VALIDATE_ERROR", "balance is not sufficient")
        self.balances[asset, source] -= amount
        self.balances[asset, destination] += amount

    def call_token(self, call: tron_pb2.TriggerSmartContract, fee_limit: int) -> Json:
        if call.data[:4] != TRANSFER or len(call.data) != 68:
            raise RejectedError("CONTRACT_VALIDATE_ERROR", "not a transfer")
        if self.energy * ENERGY_PRICE > fee_limit:
            return {"fee": fee_limit, "result": "FAILED", "receipt": {"result": "OUT_OF_ENERGY"}}
        owner, token, to = call.owner_address.hex(), call.contract_address.hex(), "41" + call.data[16:36].hex()
        self.move(token, owner, to, int.from_bytes(call.data[36:], "big"))
        log = {"address": token[2:], "topics": [TRANSFER_EVENT.hex(), word(owner), word(to)], "data": call.data[36:].hex()}
        return {"fee": self.energy * ENERGY_PRICE, "receipt": {"result": "SUCCESS"}, "log": [log]}

    def broadcast(self, signed: bytes) -> None:
        transaction = tron_pb2.Transaction.FromString(signed)
        raw = transaction.raw_data
        digest, (contract,) = sha256(raw.SerializeToString()), raw.contract
        is_call = contract.type == contract.TriggerSmartContract
        body = tron_pb2.TriggerSmartContract() if is_call else tron_pb2.TransferContract()
        signer = Signature(transaction.signature[0]).recover_public_key_from_msg_hash(digest).to_hex_address()
        if not contract.parameter.Unpack(body) or signer != body.owner_address.hex():
            raise RejectedError("SIGERROR", "the signer is not the owner")
        reference = self.height() - (self.height() - int.from_bytes(raw.ref_block_bytes, "big")) % 65_536
        if block_id(reference)[8:16] != raw.ref_block_hash:
            raise RejectedError("TAPOS_ERROR", "Tapos check error")
        if not 0 < raw.expiration - self.now_ms() <= DAY_MS:
            raise RejectedError("TRANSACTION_EXPIRATION_ERROR", "Transaction expired")
        if digest.hex() in self.receipts:
            raise RejectedError("DUP_TRANSACTION_ERROR", "Dup transaction")
        if self.dropped is not None:
            self.dropped += 1
            return
        if isinstance(body, tron_pb2.TriggerSmartContract):
            receipt = self.call_token(body, raw.fee_limit)
        else:
            self.move(TRX, signer, body.to_address.hex(), body.amount)
            receipt = {"fee": 0, "receipt": {}}
        receipt["fee"] += (len(signed) + 64) * BYTE_PRICE + MEMO_PRICE * bool(raw.data)
        self.balances[TRX, signer] -= receipt["fee"]
        self.receipts[digest.hex()] = receipt | {"id": digest.hex(), "blockNumber": self.height()}

    def answer(self, path: str, request: Json) -> Json:
        _, api, name = path.split("/")
        height = self.height(api == "walletsolidity")
        match name:
            case "getblock":
                return self.block(int(request.get("id_or_num", height)))
            case "getaccount":
                balance = self.balances[TRX, request["address"]]
                return {"address": request["address"], "balance": balance} if balance else {}
            case "getaccountresource":
                return {}
            case "getchainparameters":
                prices = {"getEnergyFee": ENERGY_PRICE, "getTransactionFee": BYTE_PRICE, "getMemoFee": MEMO_PRICE}
                return {"chainParameter": [{"key": key, "value": value} for key, value in prices.items()]}
            case "triggerconstantcontract":
                return self.constant_call(request)
            case "gettransactioninfobyid" | "gettransactionbyid":
                receipt = self.receipts.get(request["value"])
                return receipt if receipt and receipt["blockNumber"] <= height else {}
            case "broadcasthex":
                try:
                    self.broadcast(bytes.fromhex(request["transaction"]))
                except RejectedError as error:
                    return {"result": False, "code": error.args[0], "message": error.args[1]}
                return {"result": True, "code": "SUCCESS", "message": ""}
        return self.control(name, request) if api == "test" else {"Error": f"unknown path {path}"}

    def control(self, name: str, request: Json) -> Json:
        """Changes the attributes in the request, or adds to a balance and returns it."""
        if name == "set":
            vars(self).update(request)
            return {"dropped": self.dropped}
        key = (request["token"] and to_hex_address(request["token"]), to_hex_address(request["address"]))
        self.balances[key] += request["add"]
        return self.balances[key]


if __name__ == "__main__":
    serve(Chain().answer)
