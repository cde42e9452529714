"""Compares the EVM decoder with real contracts on anvil. `tests/chains/differential.sh` installs them and runs this.

Generates payments in every supported form, near misses and corrupted calldata, and evaluates each with `quorate policy eval`.
Each accepted one is executed. What leaves the wallet and its accounts must be what approvers saw and limits counted.
"""

import argparse
import json
import random
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import rlp
from eth_keys.datatypes import PrivateKey
from eth_utils.crypto import keccak
from evm_world import (
    CHAIN_ID,
    ETHER,
    ITEMS,
    MULTI_SEND,
    WETH,
    ZERO,
    Call,
    Flows,
    World,
    address_in,
    calldata,
)
from policy_eval import Evaluator

DENIED = address_in("dd" * 20)
LARGE_BATCH = 200
# Summaries list at least this many transfers individually.
LISTED = 12
GWEI = 10**9
SAFE_FIELDS = (
    "address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,uint256 gasPrice,address gasToken,"
    "address refundReceiver,uint256 nonce"
)
OPERATION_FIELDS = (
    "address sender,uint256 nonce,bytes initCode,bytes callData,bytes32 accountGasLimits,uint256 preVerificationGas,bytes32 gasFees,"
    "bytes paymasterAndData"
)


def policy(world: World) -> str:
    def function(name: str, arguments: str, transfer: str) -> str:
        named = f'contract = "{world.batcher}", function = "{name}({arguments})"'
        return f'[[rule]]\nid = "{name.lower()}"\neffect = "allow"\nmatch = {{ wallet = "hot", {named} }}\ntransfers = [{{ {transfer} }}]\n'

    arrays = "address[] recipients,uint256[] amounts"
    return f"""kinds = ["transfer", "erc20_transfer", "erc20_approve", "contract_call", "typed_data"]
max_fee = "{ETHER}"
[[asset]]
chain = "ethereum:{CHAIN_ID}"
asset = "erc20:{world.tokens[0]}"
name = "AAA"
decimals = 0
[[smart_account]]
chain = "ethereum:{CHAIN_ID}"
address = "{world.smart_account}"
entry_point = "{world.entry_point}"
[[rule]]
id = "all"
effect = "allow"
match = {{ wallet = "hot" }}
[[rule]]
id = "denied"
effect = "deny"
match = {{ to = ["{DENIED}"] }}
{function("payTokens", f"address token,{arrays}", 'to = "recipients", token = "token", amount = "amounts"')}
{function("payMixed", "(address token,address to,uint256 amount)[] all", 'to = "all.to", token = "all.token", amount = "all.amount"')}
{function("payCoins", arrays, 'to = "recipients", asset = "native", amount = "amounts"')}"""


class Operations:
    """Calls of one account with random arguments. The public methods are the operations; `miss_` marks a near miss."""

    def __init__(self, world: World, rng: random.Random, account: str) -> None:
        self.world, self.rng, self.account = world, rng, account
        first = world.controlled.index(account) * ITEMS
        self.items = iter(range(first, first + ITEMS))

    def _party(self) -> str:
        return address_in(self.rng.randbytes(20).hex())

    def _amount(self) -> int:
        return self.rng.randrange(1, 10**9)

    def _token(self) -> str:
        return self.rng.choice(self.world.tokens)

    def _arrays(self, count: int) -> tuple[list[str], list[int]]:
        return [self._party() for _ in range(count)], [self._amount() for _ in range(count)]

    def _pay_tokens(self, token: str, recipients: list[str], amounts: list[int]) -> Call:
        return Call(self.world.batcher, calldata("payTokens(address,address[],uint256[])", token, recipients, amounts))

    def _pay_coins(self, surplus: int) -> Call:
        recipients, amounts = self._arrays(2)
        return Call(self.world.batcher, calldata("payCoins(address[],uint256[])", recipients, amounts), sum(amounts) + surplus)

    def pay(self) -> Call:
        return Call(self._party(), value=self._amount())

    def transfer(self) -> Call:
        return Call(self.world.tokens[0], calldata("transfer(address,uint256)", self._party(), self._amount()))

    def transfer_wrapped(self) -> Call:
        return replace(self.transfer(), to=WETH)

    def approve(self) -> Call:
        return Call(self._token(), calldata("approve(address,uint256)", self._party(), self._amount()))

    def approve_collection(self) -> Call:
        return Call(self.world.collection, calldata("setApprovalForAll(address,bool)", self._party(), True))

    def send_item(self) -> Call:
        arguments = (self.account, self._party(), next(self.items))
        plain = calldata("safeTransferFrom(address,address,uint256)", *arguments)
        return Call(self.world.collection, self.rng.choice([plain, calldata("safeTransferFrom(address,address,uint256,bytes)", *arguments, b"x")]))

    def send_multi_token(self) -> Call:
        signature = "safeTransferFrom(address,address,uint256,uint256,bytes)"
        return Call(self.world.multi_token, calldata(signature, self.account, self._party(), 1, self.rng.randint(1, 999), b""))

    def send_multi_token_batch(self) -> Call:
        signature = "safeBatchTransferFrom(address,address,uint256[],uint256[],bytes)"
        return Call(self.world.multi_token, calldata(signature, self.account, self._party(), [1, 2], self.rng.sample(range(1, 999), 2), b""))

    def wrap(self) -> Call:
        return Call(WETH, calldata("deposit()"), self._amount())

    def unwrap(self) -> Call:
        return Call(WETH, calldata("withdraw(uint256)", self._amount()))

    def batch_tokens(self) -> Call:
        return self._pay_tokens(self._token(), *self._arrays(3))

    def batch_mixed(self) -> Call:
        payments = [(self._token(), self._party(), self._amount()) for _ in range(2)]
        return Call(self.world.batcher, calldata("payMixed((address,address,uint256)[])", payments))

    def batch_coins(self) -> Call:
        return self._pay_coins(0)

    def batch_coins_with_surplus(self) -> Call:
        return self._pay_coins(self._amount())

    def large_batch(self) -> Call:
        return self._pay_tokens(self.world.tokens[0], *self._arrays(LARGE_BATCH))

    def miss_denied_recipient(self) -> Call:
        return self._pay_tokens(self._token(), [self._party(), DENIED], [1, 2])

    def miss_denied_item_recipient(self) -> Call:
        return Call(self.world.collection, calldata("safeTransferFrom(address,address,uint256)", self.account, DENIED, next(self.items)))

    def miss_unequal_arrays(self) -> Call:
        return self._pay_tokens(self._token(), [self._party()], [1, 2])

    def miss_trailing_bytes(self) -> Call:
        call = self.batch_tokens()
        return replace(call, data=call.data + bytes(32))

    def miss_unknown_function(self) -> Call:
        return Call(self._token(), calldata("burn(uint256)", self._amount()))

    def miss_new_safe_owner(self) -> Call:
        return Call(self.world.safe, calldata("addOwnerWithThreshold(address,uint256)", self._party(), 1))


OPERATIONS: dict[str, Callable[[Operations], Call]] = {name: it for name, it in vars(Operations).items() if not name.startswith("_")}
SMALL = [name for name in OPERATIONS if not name.startswith(("miss_", "large_"))]


@dataclass(frozen=True)
class Request:
    """The bytes to sign, and a function that signs and executes them and returns the receipt."""

    payload: bytes
    execute: Callable[[], Any]


class Forms:
    """The ways in which the wallet has an account make calls."""

    def __init__(self, world: World, corrupt: Callable[[bytes], bytes]) -> None:
        self.world, self.corrupt = world, corrupt

    def _transaction(self, call: Call) -> Request:
        world = self.world
        nonce = int(world.rpc("eth_getTransactionCount", world.wallet, "latest"), 16)
        fields = [CHAIN_ID, nonce, GWEI, 10 * GWEI, 25_000_000, bytes.fromhex(call.to[2:]), call.value, self.corrupt(call.data), []]
        payload = b"\x02" + rlp.encode(fields)

        def execute() -> Any:
            signature = world.key.unsafe_sign_hash(keccak(payload))
            signed = b"\x02" + rlp.encode([*fields, signature.v - 27, signature.r, signature.s])
            return world.receipt(world.rpc("eth_sendRawTransaction", "0x" + signed.hex()))

        return Request(payload, execute)

    def _typed(self, name: str, fields: str, domain: dict[str, Any], values: list[Any], relay: Callable[[bytes], Call]) -> Request:
        members = [dict(zip(("type", "name"), it.split(), strict=True)) for it in fields.split(",")]
        texts = ["0x" + it.hex() if isinstance(it, bytes) else str(it) for it in values]
        message = {member["name"]: text for member, text in zip(members, texts, strict=True)}
        data = {"types": {name: members}, "primaryType": name, "domain": {**domain, "chainId": CHAIN_ID}, "message": message}
        world = self.world
        return Request(json.dumps(data).encode(), lambda: world.send(world.operator, relay(world.key.sign_typed_data(full_message=data).signature)))

    @staticmethod
    def _safe_arguments(calls: list[Call]) -> list[Any]:
        if len(calls) == 1:
            return [calls[0].to, calls[0].value, calls[0].data, 0, 0, 0, 0, ZERO, ZERO]
        packed = b"".join(b"\0" + bytes.fromhex(it.to[2:]) + it.value.to_bytes(32) + len(it.data).to_bytes(32) + it.data for it in calls)
        return [MULTI_SEND, 0, calldata("multiSend(bytes)", packed), 1, 0, 0, 0, ZERO, ZERO]

    @staticmethod
    def _execution(safe: str, arguments: list[Any], signature: bytes) -> Call:
        function = "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)"
        return Call(safe, calldata(function, *arguments, signature))

    def _execution_by(self, owner: str, safe: str, calls: list[Call]) -> Call:
        # A signature with v = 1 names the caller as the approving owner.
        return self._execution(safe, self._safe_arguments(calls), int(owner, 16).to_bytes(32) + bytes(32) + b"\x01")

    @staticmethod
    def _account_data(calls: list[Call]) -> bytes:
        each = [(it.to, it.value, it.data) for it in calls]
        return calldata("execute(address,uint256,bytes)", *each[0]) if len(each) == 1 else calldata("executeBatch((address,uint256,bytes)[])", each)

    def direct(self, calls: list[Call]) -> Request:
        return self._transaction(calls[0])

    def safe_execution(self, calls: list[Call]) -> Request:
        return self._transaction(self._execution_by(self.world.wallet, self.world.safe, calls))

    def nested_safe(self, calls: list[Call]) -> Request:
        return self.safe_execution([self._execution_by(self.world.safe, self.world.inner_safe, calls)])

    def safe_typed_data(self, calls: list[Call]) -> Request:
        safe, arguments = self.world.safe, self._safe_arguments(calls)
        arguments[2] = self.corrupt(arguments[2])
        return self._typed("SafeTx", SAFE_FIELDS, {"verifyingContract": safe}, [*arguments, 0], lambda it: self._execution(safe, arguments, it))

    def account_execution(self, calls: list[Call]) -> Request:
        return self._transaction(Call(self.world.smart_account, self._account_data(calls)))

    def user_operation(self, calls: list[Call]) -> Request:
        world = self.world
        limits, fees = (500_000 << 128 | 15_000_000).to_bytes(32), (GWEI << 128 | 10 * GWEI).to_bytes(32)
        values = [world.smart_account, 0, b"", self.corrupt(self._account_data(calls)), limits, 50_000, fees, b""]
        function = "handleOps((address,uint256,bytes,bytes,bytes32,uint256,bytes32,bytes,bytes)[],address)"

        def relay(signature: bytes) -> Call:
            return Call(world.entry_point, calldata(function, [(*values, signature)], world.operator))

        domain = {"name": "ERC4337", "version": "1", "verifyingContract": world.entry_point}
        return self._typed("PackedUserOperation", OPERATION_FIELDS, domain, values, relay)


# Each form with the index of its paying account in `World.controlled`.
FORMS: list[tuple[Callable[[Forms, list[Call]], Request], int]] = [
    (Forms.direct, 0),
    (Forms.safe_execution, 1),
    (Forms.safe_typed_data, 1),
    (Forms.nested_safe, 2),
    (Forms.account_execution, 3),
    (Forms.user_operation, 3),
]


def corrupted(rng: random.Random, data: bytes) -> bytes:
    """Changes one byte, usually the last of a word, where offsets, lengths and flags are."""
    if len(data) < 36:
        return data
    at = rng.choice([rng.randrange(len(data)), *rng.choices(range(35, len(data), 32), k=2)])
    return data[:at] + bytes([data[at] ^ rng.choice([1, 32, 64])]) + data[at + 1 :]


def differences(world: World, receipt: Any, answer: dict[str, Any], is_exact: bool) -> list[str]:
    """Compares a mined transaction with its evaluation. Corrupted calls may do less than they say, and never more."""
    moved, allowed = world.effects(receipt)
    fee = moved.pop((world.smart_account, world.entry_point, "native"), 0)
    if address_in(receipt["from"]) == world.wallet:
        fee += int(receipt["gasUsed"], 16) * int(receipt["effectiveGasPrice"], 16)
    found = [f"the fee is {fee}, but {answer['fee_max']} is shown"] if fee > int(answer["fee_max"]) else []

    # Coins pass through the batching contract, so what it forwards counts as paid by its caller.
    payer = next((sender for sender, to, asset in moved if (to, asset) == (world.batcher, "native")), None)
    for sender, to, asset in [it for it in moved if it[0] == world.batcher and payer]:
        amount = moved.pop((sender, to, asset))
        moved.update({(str(payer), to, asset): amount, (str(payer), sender, asset): -amount})
    moved = Counter({key: amount for key, amount in moved.items() if key[0] in world.controlled and amount > 0})

    shown: Flows = Counter()
    shown_allowed: Flows = Counter()
    for it in answer["transfers"]:
        (shown_allowed if it["kind"] == "erc20_approve" else shown)[it["from"], it["to"], it["asset"]] += int(it["amount"])
    for real, said in ((moved, +shown), (allowed, +shown_allowed)):
        if real - said or (is_exact and said - real):
            found.append(f"on the chain but not shown: {dict(real - said)}; shown but not on the chain: {dict(said - real)}")

    text, outflows = "\n".join(answer["headlines"] + answer["lines"]), moved + allowed
    if len(answer["transfers"]) <= LISTED:
        found += [f"no summary line names {to}" for _, to, _ in outflows if to not in text]
    lost: Counter[str] = Counter({"native": fee})
    for (_, to, asset), amount in outflows.items():
        lost[asset] += amount
        if to == DENIED:
            found.append("a denied address is paid")
    for asset, amount in lost.items():
        counted = sum(int(debit["amount"]) for debit in answer["debits"] if debit["asset"] == asset)
        if amount > counted:
            found.append(f"{amount} of {asset} leave, but limits count {counted}")
    if is_exact and len(answer["transfers"]) >= LARGE_BATCH and f"{lost[f'erc20:{world.tokens[0]}']:,} AAA" not in text:
        found.append("the summary does not state the total of the batch")
    return found


@contextmanager
def anvil(program: str) -> Iterator[int]:
    """Starts a chain of its own on a free port, and yields the port."""
    command = [program, "--port", "0", "--chain-id", str(CHAIN_ID), "--auto-impersonate", "--no-mining", "--gas-limit", "60000000"]
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stdout=log) as process:
        try:
            while "Listening on" not in (output := Path(log.name).read_text()) or not output.endswith("\n"):
                try:
                    sys.exit(f"anvil exited with code {process.wait(timeout=0.1)}")
                except subprocess.TimeoutExpired:
                    continue
            yield int(output.rsplit(":", 1)[1])
        finally:
            process.kill()


def run(world: World, evaluator: Evaluator, rng: random.Random, rounds: int) -> tuple[Counter[str], list[str]]:
    """Tries every operation in every form, unchanged and corrupted."""
    totals: Counter[str] = Counter()
    problems = []
    cases = [(form, name, corrupt) for form in FORMS for name in OPERATIONS for corrupt in (False, True) if name in SMALL or not corrupt]
    for (form, account), name, corrupt in cases * rounds:
        operations = Operations(world, rng, world.controlled[account])
        names = [name, *rng.sample(SMALL, rng.randrange(3))]
        if name == "large_batch" and form in (Forms.safe_typed_data, Forms.account_execution):
            names = ["transfer"] * LARGE_BATCH
        forms = Forms(world, (lambda data: corrupted(rng, data)) if corrupt else bytes)
        request = form(forms, [OPERATIONS[it](operations) for it in names])
        answer = evaluator.evaluate(request.payload)
        is_accepted, found = answer["verdict"] == "sign", []
        totals["accepted" if is_accepted else "refused"] += 1
        if not corrupt and is_accepted == name.startswith("miss_"):
            found.append(f"unexpected verdict {answer['verdict']}: {answer.get('reasons')}")
        if is_accepted:
            snapshot = world.rpc("evm_snapshot")
            receipt = request.execute()
            totals["executed"] += receipt["status"] == "0x1"
            found += differences(world, receipt, answer, is_exact=not corrupt)
            world.rpc("evm_revert", snapshot)
        problems += [f"{form.__name__} of {names[:3]}: {it}\n  payload {request.payload.hex()[:4000]}" for it in found]
    return totals, problems


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=Path)
    parser.add_argument("anvil")
    parser.add_argument("packages", type=Path, help="the folder with the npm packages and the compiled batching contract")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=1)
    args = parser.parse_args()
    with anvil(args.anvil) as port, tempfile.TemporaryDirectory(prefix="quorate-differential-") as home:
        world = World(port, args.packages)
        public_key = PrivateKey(world.key.key).public_key.to_compressed_bytes()
        evaluator = Evaluator(args.quorate.resolve(), Path(home), f"ethereum:{CHAIN_ID}", public_key, policy(world))
        totals, problems = run(world, evaluator, random.Random(args.seed), args.rounds)
    print(*problems, f"EVM, seed {args.seed}: {dict(totals)}", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
