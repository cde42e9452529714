"""Solana's JSON-RPC API in front of LiteSVM, with the methods that the relayer and the watcher call.

The runtime verifies and executes every transaction. Slots advance with time, and the blockhash changes only on request. Finalized
accounts lack the effects of later transactions. Methods that start with `test` set up the chain; `testSetTokens` is final at once.
"""

import base64
import struct
import time
from dataclasses import dataclass, field
from itertools import takewhile

from json_server import Json, serve
from solana_world import TOKEN_2022, TOKEN_RENT, token_account, token_state
from solders.account import Account
from solders.hash import Hash
from solders.litesvm import LiteSVM
from solders.pubkey import Pubkey
from solders.signature import Signature
from solders.token.state import Mint, TokenAccount, TokenAccountState
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import FailedTransactionMetadata

FIRST_SLOT, SLOT_SECONDS = 100, 0.1
FINALITY_SLOTS = 5
PREFLIGHT_FAILURE, BLOCK_NOT_AVAILABLE, METHOD_NOT_FOUND = -32002, -32004, -32601


class RpcError(Exception):
    """The code, message and optional data of an error response."""


@dataclass
class Executed:
    slot: int
    error: str | None
    accounts: list[Pubkey]
    balances_before: list[int]
    balances_after: list[int]
    signers: int = 1
    wire: bytes = b""
    tokens: tuple[Json, Json] = (None, None)
    states_before: dict[Pubkey, Account | None] = field(default_factory=dict)


class Chain:
    def __init__(self) -> None:
        self.svm = LiteSVM()
        self.started, self.started_at = time.monotonic(), time.time()
        self.executed: dict[str, Executed] = {}
        self.priority_fee = 0
        self.skipped_seconds = 0
        # While this is a list, it collects the transactions that are sent, and none is executed.
        self.held: list[VersionedTransaction] | None = None

    def slot(self, commitment: str = "confirmed") -> int:
        latest = FIRST_SLOT + int((time.monotonic() - self.started) / SLOT_SECONDS)
        return latest - FINALITY_SLOTS if commitment == "finalized" else latest

    def value(self, value: Json, config: Json = None) -> Json:
        return {"context": {"slot": self.slot((config or {}).get("commitment", "confirmed"))}, "value": value}

    def update_clock(self) -> None:
        clock = self.svm.get_clock()
        clock.unix_timestamp = int(time.time()) + self.skipped_seconds
        self.svm.set_clock(clock)

    def accounts(self, addresses: list[str], commitment: str) -> Json:
        slot = self.slot(commitment)
        earlier: dict[Pubkey, Account | None] = {}
        for it in takewhile(lambda it: it.slot > slot, reversed(self.executed.values())):
            earlier |= it.states_before
        states = (earlier.get(it, self.svm.get_account(it)) for it in map(Pubkey.from_string, addresses))
        return {"context": {"slot": slot}, "value": [self.account(it) for it in states]}

    def set_account(self, address: Pubkey, account: Account) -> None:
        self.svm.set_account(address, account)
        for it in self.executed.values():
            it.states_before.pop(address, None)

    @staticmethod
    def account(account: Account | None) -> Json:
        if account is None or account.lamports == 0:
            return None
        return {"lamports": account.lamports, "owner": str(account.owner), "data": [base64.b64encode(account.data).decode(), "base64"]}

    def status(self, signature: str) -> Json:
        if (it := self.executed.get(signature)) is None:
            return None
        level = "finalized" if it.slot <= self.slot("finalized") else "confirmed"
        return {"slot": it.slot, "err": it.error, "confirmationStatus": level}

    def final_history(self, address: Pubkey) -> list[Json]:
        found = [signature for signature, it in self.executed.items() if address in it.accounts and it.slot <= self.slot("finalized")]
        return [{"signature": it, **self.status(it)} for it in reversed(found)]

    def execute(self, transaction: VersionedTransaction) -> None:
        accounts = list(transaction.message.account_keys)
        before = [self.svm.get_balance(it) or 0 for it in accounts]
        tokens_before, states = self.token_balances(accounts), {it: self.svm.get_account(it) for it in accounts}
        result = self.svm.send_transaction(transaction)
        error = str(result.err()) if isinstance(result, FailedTransactionMetadata) else None
        after = [self.svm.get_balance(it) or 0 for it in accounts]
        # A transaction is in a block exactly if it paid its fee.
        if after[0] != before[0]:
            tokens = (tokens_before, self.token_balances(accounts))
            self.executed[str(transaction.signatures[0])] = Executed(
                self.slot(), error, accounts, before, after, len(transaction.signatures), bytes(transaction), tokens, states
            )

    def token_balances(self, accounts: list[Pubkey]) -> Json:
        states = (token_state(self.svm.get_account(it)) for it in accounts)
        return [
            {"accountIndex": index, "mint": str(it.mint), "owner": str(it.owner), "uiTokenAmount": {"amount": str(it.amount)}}
            for index, it in enumerate(states)
            if it
        ]

    def block(self, slot: int) -> Json:
        """Returns the block with `transactionDetails` set to `accounts`."""
        if slot >= self.slot():
            raise RpcError(BLOCK_NOT_AVAILABLE, f"Block not available for slot {slot}")
        transactions = []
        for signature, it in self.executed.items():
            if it.slot == slot:
                keys = [{"pubkey": str(key), "signer": index < it.signers, "writable": True} for index, key in enumerate(it.accounts)]
                meta: Json = {"err": it.error, "preBalances": it.balances_before, "postBalances": it.balances_after}
                meta |= {"fee": sum(it.balances_before) - sum(it.balances_after)}
                meta |= {"preTokenBalances": it.tokens[0], "postTokenBalances": it.tokens[1]}
                transactions.append({"transaction": {"signatures": [signature], "accountKeys": keys}, "meta": meta})
        own, parent = (str(Hash.hash(str(it).encode())) for it in (slot, slot - 1))
        seconds = int(self.started_at + (slot - FIRST_SLOT) * SLOT_SECONDS)
        return {"blockhash": own, "previousBlockhash": parent, "parentSlot": slot - 1, "blockTime": seconds, "transactions": transactions}

    def simulate(self, transaction: VersionedTransaction) -> Json:
        """Ignores signatures and the blockhash, as `replaceRecentBlockhash` does."""
        self.svm.with_sigverify(False).with_blockhash_check(False)
        result = self.svm.simulate_transaction(transaction)
        self.svm.with_sigverify(True).with_blockhash_check(True)
        error = str(result.err()) if isinstance(result, FailedTransactionMetadata) else None
        return {"err": error, "unitsConsumed": result.meta().compute_units_consumed(), "logs": result.meta().logs()}

    def send(self, transaction: VersionedTransaction, config: Json) -> str:
        if not config.get("skipPreflight") and isinstance(result := self.svm.simulate_transaction(transaction), FailedTransactionMetadata):
            if str(transaction.signatures[0]) in self.executed:
                raise RpcError(PREFLIGHT_FAILURE, "Transaction simulation failed", {"err": "AlreadyProcessed"})
            raise RpcError(PREFLIGHT_FAILURE, f"Transaction simulation failed: {result.err()}")
        if self.held is None:
            self.execute(transaction)
        elif transaction not in self.held:
            self.held.append(transaction)
        return str(transaction.signatures[0])

    def set_tokens(self, owner: Pubkey, mint: Pubkey, program: Pubkey, amount: int, is_frozen: bool) -> None:
        self.set_account(mint, Account(TOKEN_RENT, bytes(Mint(None, 10**15, 6, True)), program))
        state = TokenAccount(mint, owner, amount, None, TokenAccountState.Frozen if is_frozen else TokenAccountState.Initialized, None, 0)
        self.set_account(token_account(owner, mint, program), Account(TOKEN_RENT, bytes(state), program))

    def set_transfer_fee(self, owner: Pubkey, mint: Pubkey, basis_points: int) -> None:
        """Extends a Token-2022 mint and token account (solana-program/token-2022, `interface/src/extension/transfer_fee/mod.rs`)."""
        config = bytes(72) + struct.pack("<QQH", 0, 10**15, basis_points) * 2
        # A mint and its `TransferFeeConfig` both have type 1; an account and its `TransferFeeAmount` have type 2.
        for address, kind, extension in ((mint, 1, config), (token_account(owner, mint, TOKEN_2022), 2, bytes(8))):
            account = self.svm.get_account(address) or Account.default()
            data = account.data.ljust(165, b"\0") + struct.pack("<BHH", kind, kind, len(extension)) + extension
            self.set_account(address, Account(2 * TOKEN_RENT, data, TOKEN_2022))

    def call(self, method: str, params: list[Json]) -> Json:
        request: list[Json] = [method, *params]
        match request:
            case ["getGenesisHash"]:
                return str(Hash.hash(b"test chain"))
            case ["getSlot", config]:
                return self.slot(config["commitment"])
            case ["getLatestBlockhash", config]:
                return self.value({"blockhash": str(self.svm.latest_blockhash()), "lastValidBlockHeight": self.slot() + 150}, config)
            case ["isBlockhashValid", blockhash, config]:
                return self.value(blockhash == str(self.svm.latest_blockhash()), config)
            case ["getMultipleAccounts", addresses, config]:
                self.update_clock()
                return self.accounts(addresses, config["commitment"])
            case ["getRecentPrioritizationFees", _]:
                return [{"slot": self.slot(), "prioritizationFee": self.priority_fee}]
            case ["getSignatureStatuses", signatures, _]:
                return self.value([self.status(it) for it in signatures])
            case ["getSignaturesForAddress", address, _]:
                return self.final_history(Pubkey.from_string(address))
            case ["getBlocksWithLimit", first, limit, _]:
                # The current slot can still gain transactions.
                return list(range(first, min(first + limit, self.slot())))
            case ["getBlock", slot, {"transactionDetails": "accounts"}]:
                return self.block(slot)
            case ["getTransaction", signature, _] if signature not in self.executed:
                return None
            case ["getTransaction", signature, {"encoding": "base64"}]:
                return {"transaction": [base64.b64encode(self.executed[signature].wire).decode(), "base64"]}
            case ["getTransaction", signature, _]:
                it = self.executed[signature]
                message = {"accountKeys": [{"pubkey": str(account)} for account in it.accounts]}
                meta = {"preBalances": it.balances_before, "postBalances": it.balances_after}
                meta |= {"preTokenBalances": it.tokens[0], "postTokenBalances": it.tokens[1]}
                return {"slot": it.slot, "transaction": {"message": message}, "meta": meta}
            case ["simulateTransaction", transaction, _]:
                return self.value(self.simulate(VersionedTransaction.from_bytes(base64.b64decode(transaction))))
            case ["sendTransaction", transaction, config]:
                return self.send(VersionedTransaction.from_bytes(base64.b64decode(transaction)), config)
        return self.control(method, params)

    def control(self, method: str, params: list[Json]) -> Json:
        key = Pubkey.from_string
        request: list[Json] = [method, *params]
        match request:
            case ["testAirdrop", address, lamports]:
                before = self.svm.get_balance(key(address)) or 0
                states = {key(address): self.svm.get_account(key(address))}
                self.svm.airdrop(key(address), lamports)
                accounts = [self.svm.airdrop_pubkey(), key(address)]
                signature = str(Signature.new_unique())
                balances = ([lamports + 1, before], [1, before + lamports])
                self.executed[signature] = Executed(self.slot(), None, accounts, *balances, states_before=states)
                return signature
            case ["testAwaitFinality"]:
                time.sleep((FINALITY_SLOTS + 1) * SLOT_SECONDS)
            case ["testBalance", address]:
                return self.svm.get_balance(key(address)) or 0
            case ["testSetTokens", owner, mint, program, amount, is_frozen]:
                self.set_tokens(key(owner), key(mint), key(program), amount, is_frozen)
            case ["testSetTransferFee", owner, mint, basis_points]:
                self.set_transfer_fee(key(owner), key(mint), basis_points)
            case ["testTokens", owner, mint, program]:
                state = token_state(self.svm.get_account(token_account(key(owner), key(mint), key(program))))
                return state.amount if state else None
            case ["testSetPriorityFee", micro_lamports]:
                self.priority_fee = micro_lamports
            case ["testSkipSeconds", seconds]:
                self.skipped_seconds += seconds
            case ["testExpireBlockhash"]:
                self.svm.expire_blockhash()
            case ["testHold"]:
                self.held = []
            case ["testHeldMarkers"]:
                return [str(it.message.account_keys[it.message.instructions[0].accounts[1]]) for it in self.held or []]
            case ["testRelease"]:
                # Expired transactions are executed too, so only the marker prevents a second payment.
                self.svm.with_blockhash_check(False)
                for transaction in self.held or []:
                    self.execute(transaction)
                self.svm.with_blockhash_check(True)
                self.held = None
            case _:
                raise RpcError(METHOD_NOT_FOUND, "Method not found")
        return None

    def answer(self, _: str, request: Json) -> Json:
        response = {"jsonrpc": "2.0", "id": request["id"]}
        try:
            return response | {"result": self.call(request["method"], request.get("params") or [])}
        except RpcError as error:
            return response | {"error": dict(zip(("code", "message", "data"), error.args, strict=False))}


if __name__ == "__main__":
    serve(Chain().answer)
