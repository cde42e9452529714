"""A model of java-tron's HTTP API on Nile, with the calls that the relayer and the watcher make.

tronpy parses every transaction and recovers its signer. Blocks advance with time. Every contract is a TRC-20 token, except one that
forwards TRX. Solidified balances lack the effects of later blocks. Paths that start with `/test` set up the chain.
"""

import time
from collections import Counter

from json_server import Json, serve
from tronpy.keys import PrivateKey, Signature, keccak256, sha256, to_hex_address
from tronpy.proto import tron_pb2

GENESIS = "0000000000000000d698d4192c56cb6be724a558448e2684802de4d6cd8690dc"
SOLID_BLOCKS = 5
DAY_MS = 24 * 60 * 60 * 1000
ENERGY_PRICE, BYTE_PRICE, MEMO_PRICE = 100, 1_000, 1_000_000
TRANSFER, BALANCE_OF, DECIMALS = (keccak256(it)[:4] for it in (b"transfer(address,uint256)", b"balanceOf(address)", b"decimals()"))
TRANSFER_EVENT = keccak256(b"Transfer(address,address,uint256)")
TRX = ""
# The contract that pays a call's value to the address in its data.
FORWARDER = "41" + "f0" * 20


class RejectedError(Exception):
    """The code and message of a rejected broadcast."""


def word(address: str) -> str:
    return address[2:].rjust(64, "0")


def block_id(number: int) -> bytes:
    return number.to_bytes(8, "big") + sha256(str(number).encode())[8:] if number else bytes.fromhex(GENESIS)


class Chain:
    def __init__(self) -> None:
        self.block_seconds = 0.1
        # A block and its time, from which all others are counted.
        self.base_height, self.base_time = 100_000, time.time()
        self.skipped_ms = 0
        self.balances: Counter[tuple[str, str]] = Counter()
        # The changes of balances in each block that has any.
        self.changes: dict[int, Counter[tuple[str, str]]] = {}
        self.receipts: dict[str, Json] = {}
        self.transactions: dict[int, list[Json]] = {}
        self.energy = 30_000
        # The number of broadcasts that were accepted and lost, or None if none is lost.
        self.dropped: int | None = None
        # While this is a list, it collects the id of every broadcast. Each is refused, and a repeat is called a duplicate, as with
        # java-tron's `trxCacheEnable`.
        self.refused: list[str] | None = None

    def height(self, is_solid: bool = False) -> int:
        return self.base_height + int((time.time() - self.base_time) / self.block_seconds) - SOLID_BLOCKS * is_solid

    def now_ms(self) -> int:
        return int(time.time() * 1000) + self.skipped_ms

    def timestamp(self, number: int) -> int:
        return int((self.base_time + (number - self.base_height) * self.block_seconds) * 1000) + self.skipped_ms

    def block(self, number: int, has_detail: bool) -> Json:
        transactions = self.transactions.get(number)
        header: Json = {"txTrieRoot": ("11" if transactions else "00") * 32}
        if number:
            header |= {"number": number, "timestamp": self.timestamp(number), "parentHash": block_id(number - 1).hex()}
        block = {"blockID": block_id(number).hex(), "block_header": {"raw_data": header}}
        return block | ({"transactions": transactions} if transactions and has_detail else {})

    def balance(self, asset: str, owner: str, is_solid: bool) -> int:
        height = self.height(is_solid)
        later = (changes[asset, owner] for number, changes in self.changes.items() if is_solid and number > height)
        return self.balances[asset, owner] - sum(later)

    def constant_call(self, request: Json, is_solid: bool) -> Json:
        token, data = request["contract_address"], bytes.fromhex(request["data"])
        if data == DECIMALS:
            return {"result": {"result": True}, "constant_result": [f"{6:064x}"]}
        if data[:4] == BALANCE_OF:
            return {"result": {"result": True}, "constant_result": [f"{self.balance(token, '41' + data[16:36].hex(), is_solid):064x}"]}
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

    def forward(self, call: tron_pb2.TriggerSmartContract) -> Json:
        to = "41" + call.data[-20:].hex()
        self.move(TRX, call.owner_address.hex(), to, call.call_value)
        payment = {"caller_address": FORWARDER, "transferTo_address": to, "callValueInfo": [{"callValue": call.call_value}]}
        return {"fee": 0, "receipt": {"result": "SUCCESS"}, "internal_transactions": [payment | {"note": b"call".hex()}]}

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
        if self.refused is not None:
            self.refused.append(digest.hex())
            if self.refused.count(digest.hex()) > 1:
                raise RejectedError("DUP_TRANSACTION_ERROR", "Transaction already exists.")
            raise RejectedError("BANDWITH_ERROR", "Account resource insufficient error.")
        if self.dropped is not None:
            self.dropped += 1
            return
        before = self.balances.copy()
        if isinstance(body, tron_pb2.TriggerSmartContract):
            receipt = self.forward(body) if body.contract_address.hex() == FORWARDER else self.call_token(body, raw.fee_limit)
        else:
            self.move(TRX, signer, body.to_address.hex(), body.amount)
            receipt = {"fee": 0, "receipt": {}}
        receipt["fee"] += (len(signed) + 64) * BYTE_PRICE + MEMO_PRICE * bool(raw.data)
        self.balances[TRX, signer] -= receipt["fee"]
        number = self.height() + 1
        changes = {key: amount - before[key] for key, amount in self.balances.items() if amount != before[key]}
        self.changes.setdefault(number, Counter()).update(changes)
        self.receipts[digest.hex()] = receipt | {"id": digest.hex(), "blockNumber": number}
        value = {field.name: it.hex() if isinstance(it, bytes) else it for field, it in body.ListFields()}
        raw_data = {"contract": [{"type": body.DESCRIPTOR.name, "parameter": {"value": value}}]}
        listed = {"txID": digest.hex(), "raw_data": raw_data, "raw_data_hex": raw.SerializeToString().hex()}
        self.transactions.setdefault(number, []).append(listed)

    def send(self, secret: str, token: str, to: str, amount: int, is_forwarded: bool = False) -> str:
        """Pays TRX or a token with a key outside the cluster, and returns the transaction's id."""
        key, transaction, reference = PrivateKey.fromhex(secret), tron_pb2.Transaction(), block_id(self.height())
        raw, sender, recipient = transaction.raw_data, key.public_key.to_address(), to_hex_address(to)
        raw.ref_block_bytes, raw.ref_block_hash = reference[6:8], reference[8:16]
        raw.expiration, raw.fee_limit = self.now_ms() + DAY_MS // 2, self.energy * ENERGY_PRICE
        contract = raw.contract.add()
        contract.type = contract.TriggerSmartContract if token or is_forwarded else contract.TransferContract
        if is_forwarded:
            call = tron_pb2.TriggerSmartContract(owner_address=sender, contract_address=bytes.fromhex(FORWARDER), call_value=amount)
            call.data = bytes.fromhex(word(recipient))
            contract.parameter.Pack(call)
        elif token:
            address, data = bytes.fromhex(to_hex_address(token)), TRANSFER + bytes.fromhex(f"{word(recipient)}{amount:064x}")
            contract.parameter.Pack(tron_pb2.TriggerSmartContract(owner_address=sender, contract_address=address, data=data))
        else:
            contract.parameter.Pack(tron_pb2.TransferContract(owner_address=sender, to_address=bytes.fromhex(recipient), amount=amount))
        digest = sha256(raw.SerializeToString())
        transaction.signature.append(bytes.fromhex(key.sign_msg_hash(digest).hex()))
        self.broadcast(transaction.SerializeToString())
        return str(digest.hex())

    def answer(self, path: str, request: Json) -> Json:
        _, api, name = path.split("/")
        is_solid = api == "walletsolidity"
        height = self.height(is_solid)
        match name:
            case "getblock":
                number = int(request.get("id_or_num", height))
                return self.block(number, request.get("detail", False)) if number <= height else {}
            case "gettransactioninfobyblocknum":
                listed = self.transactions.get(request["num"], []) if request["num"] <= height else []
                return [self.receipts[it["txID"]] | {"blockTimeStamp": self.timestamp(request["num"])} for it in listed]
            case "getaccount":
                balance = self.balance(TRX, request["address"], is_solid)
                return {"address": request["address"], "balance": balance} if balance else {}
            case "getaccountresource":
                return {}
            case "getchainparameters":
                prices = {"getEnergyFee": ENERGY_PRICE, "getTransactionFee": BYTE_PRICE, "getMemoFee": MEMO_PRICE}
                return {"chainParameter": [{"key": key, "value": value} for key, value in prices.items()]}
            case "triggerconstantcontract":
                return self.constant_call(request, is_solid)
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
        """Changes the attributes in the request, sends a payment, or adds to a balance and returns it."""
        if name == "set":
            if "block_seconds" in request:
                self.base_height, self.base_time = self.height(), time.time()
            vars(self).update(request)
            return {"dropped": self.dropped, "refused": self.refused}
        if name == "send":
            return self.send(**request)
        key = (request["token"] and to_hex_address(request["token"]), to_hex_address(request["address"]))
        self.balances[key] += request["add"]
        return self.balances[key]


if __name__ == "__main__":
    serve(Chain().answer)
