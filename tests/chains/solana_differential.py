"""Compares the Solana decoder with Solana's own runtime: LiteSVM, from solders.

    tests/chains/solana_differential.py QUORATE [--seed N] [--count N]

Generates transactions from all supported instructions and their near misses, and evaluates each with `quorate policy eval`.
Each accepted one is executed. What leaves the wallet's control in the runtime must be what approvers saw and limits counted.

LiteSVM does not include Memo version 4, so the program of version 2 runs at its address. It executes version 1 transactions
but does not charge the priority fee of their configuration, so that fee is compared with solders' reading of the message.
"""

import argparse
import random
import struct
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from policy_eval import Evaluator
from solana_world import (
    BUDGET,
    MEMOS,
    SOL,
    STAKE,
    STAKE_RENT,
    TOKEN,
    TOKEN_2022,
    TOKEN_RENT,
    WRAPPED,
    World,
    call,
    controller,
    holdings,
    token_account,
)
from solders import compute_budget
from solders import system_program as system
from solders.instruction import AccountMeta, Instruction
from solders.message import (
    Message,
    MessageV0,
    MessageV1,
    TransactionConfig,
    to_bytes_versioned,
)
from solders.pubkey import Pubkey
from solders.sysvar import CLOCK, STAKE_HISTORY
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import FailedTransactionMetadata

FORMATS = ("legacy", "version 0", "version 1")
SIGNATURE_FEE = 5_000
POLICY = f"""kinds = ["transfer", "spl_transfer"]
max_fee = "{SOL}"
[[rule]]
id = "all"
effect = "allow"
match = {{ wallet = "hot" }}
[[rule]]
id = "merges"
effect = "allow"
match = {{ wallet = "hot", kind = "own_account", to = STAKES }}
"""
Instructions = list[Instruction]


class Operations:
    """Groups of instructions with random arguments. The public methods are the operations; `miss_` marks a near miss."""

    def __init__(self, world: World, rng: random.Random) -> None:
        self.world, self.rng, self.me = world, rng, world.wallet.pubkey()
        self.wrapped = token_account(self.me, WRAPPED)

    def _amount(self) -> int:
        return self.rng.randrange(SOL // 100, SOL)

    def _party(self) -> Pubkey:
        return self.rng.choice(self.world.parties)

    def _pay(self, to: Pubkey, lamports: int) -> Instruction:
        return system.transfer({"from_pubkey": self.me, "to_pubkey": to, "lamports": lamports})

    def _open(self, owner: Pubkey, mint: Pubkey, program: Pubkey = TOKEN) -> Instruction:
        return self.world.open_token_account(owner, mint, program)

    def _tokens(self, mint: Pubkey, program: Pubkey = TOKEN) -> Instructions:
        owner = self._party()
        source, target = (token_account(it, mint, program) for it in (self.me, owner))
        accounts = [AccountMeta(source, False, True), AccountMeta(mint, False, False), AccountMeta(target, False, True)]
        data = struct.pack("<BQB", 12, self._amount(), 9)
        return [self._open(owner, mint, program), Instruction(program, data, [*accounts, AccountMeta(self.me, True, False)])]

    def _referenced(self, instruction: Instruction, writable: bool = False) -> Instruction:
        reference = AccountMeta(self.world.new_key().pubkey(), False, writable)
        return Instruction(instruction.program_id, instruction.data, [*instruction.accounts, reference])

    def _close(self, account: Pubkey, to: Pubkey) -> Instruction:
        return call(TOKEN, b"\x09", [account, to], signer=self.me)

    def _temporary(self, owner: Pubkey) -> tuple[Pubkey, Instructions]:
        account = self.world.new_key().pubkey()
        initialize = call(TOKEN, b"\x12" + bytes(owner), [account], [WRAPPED])
        return account, [self.world.create(account, TOKEN_RENT, 165, TOKEN), initialize]

    def _split(self, source: Pubkey, destination: Pubkey) -> Instruction:
        return call(STAKE, struct.pack("<IQ", 3, SOL + self._amount()), [source, destination], signer=self.me)

    def _split_seeded(self, source: Pubkey, funding: int) -> Instructions:
        seed = str(self.rng.random())
        account = Pubkey.create_with_seed(self.me, seed, STAKE)
        allocate = system.allocate_with_seed({"address": account, "base": self.me, "seed": seed, "space": 200, "owner": STAKE})
        return [*self.rng.sample([allocate, self._pay(account, funding)], 2), self._split(source, account)]

    def _allocate(self, account: Pubkey) -> Instructions:
        return [system.allocate({"pubkey": account, "space": 200}), system.assign({"pubkey": account, "owner": STAKE})]

    def _merge(self, destination: Pubkey, source: Pubkey) -> Instruction:
        return call(STAKE, struct.pack("<I", 7), [destination, source], [CLOCK, STAKE_HISTORY], self.me)

    def pay(self) -> Instructions:
        return [self._pay(self._party(), self._amount())]

    def pay_with_reference(self) -> Instructions:
        return [self._referenced(self.pay()[0])]

    def pay_with_memo(self) -> Instructions:
        return [*self.pay(), Instruction(self.rng.choice(MEMOS), b"invoice 7", [])]

    def pay_tokens(self) -> Instructions:
        opening, transfer = self._tokens(self.world.mint)
        return [opening, self.rng.choice([transfer, self._referenced(transfer)])]

    def pay_token_2022(self) -> Instructions:
        return self._tokens(self.world.mint_2022, TOKEN_2022)

    def pay_wrapped(self) -> Instructions:
        return self._tokens(WRAPPED)

    def open_for_third_party(self) -> Instructions:
        return [self._open(self.world.new_key().pubkey(), self.world.mint)]

    def wrap(self) -> Instructions:
        return [self._open(self.me, WRAPPED), self._pay(self.wrapped, self._amount()), call(TOKEN, b"\x11", [self.wrapped])]

    def wrap_for_third_party(self) -> Instructions:
        account = token_account(self.world.parties[0], WRAPPED)
        return [self._pay(account, self._amount()), call(TOKEN, b"\x11", [account])]

    def wrap_in_temporary_account(self) -> Instructions:
        account, created = self._temporary(self.me)
        uses = [self._pay(account, self._amount()), self._close(account, self.me)]
        return created + self.rng.sample(uses, self.rng.randint(1, 2))

    def unwrap(self) -> Instructions:
        return [self._close(self.wrapped, self.me)]

    def unwrap_part(self) -> Instructions:
        to = self.rng.choice([self.me, self._party()])
        return [call(TOKEN, struct.pack("<BBQ", 45, 1, self._amount()), [self.wrapped, to], signer=self.me)]

    def close_empty_account(self) -> Instructions:
        return [self._close(self.world.empty_token_account, self.me)]

    def create_nonce_account(self) -> Instructions:
        seed = str(self.rng.random())
        account = Pubkey.create_with_seed(self.me, seed, system.ID)
        return list(system.create_nonce_account_with_seed(self.me, account, self.me, seed, self.me, self._amount()))

    def withdraw_from_nonce_account(self) -> Instructions:
        to = self.rng.choice([self.me, self._party()])
        nonce, amount = self.world.nonce, self._amount()
        return [system.withdraw_nonce_account({"nonce_pubkey": nonce, "authorized_pubkey": self.me, "to_pubkey": to, "lamports": amount})]

    def stake(self) -> Instructions:
        account = self.world.new_key().pubkey()
        return [*self.world.create_stake(account, self.me, 2 * SOL), self.world.delegate(account)]

    def deactivate(self) -> Instructions:
        return [call(STAKE, struct.pack("<I", 5), [self.world.delegated], [CLOCK], self.me)]

    def withdraw_stake(self) -> Instructions:
        accounts = [self.world.idle[0], self.rng.choice([self.me, self._party()])]
        return [call(STAKE, struct.pack("<IQ", 4, self._amount()), accounts, [CLOCK, STAKE_HISTORY], self.me)]

    def split_with_seed(self) -> Instructions:
        return self._split_seeded(self.rng.choice([self.world.delegated, self.world.idle[0]]), STAKE_RENT)

    def split_with_key(self) -> Instructions:
        account = self.world.new_key().pubkey()
        created = [self.world.create(account, STAKE_RENT, 200, STAKE)]
        allocated = [self._pay(account, STAKE_RENT), *self._allocate(account)]
        return [*self.rng.choice([created, allocated]), self._split(self.world.delegated, account)]

    def split_third_party_stake(self) -> Instructions:
        """The wallet is only the stake authority, so it loses the funding."""
        return self._split_seeded(self.world.third_party_stake, self.rng.choice([STAKE_RENT, self._amount()]))

    def merge(self) -> Instructions:
        return [self._merge(self.rng.choice([self.world.delegated, self.world.idle[0]]), self.world.idle[1])]

    def miss_close_to_third_party(self) -> Instructions:
        return [self._close(self.wrapped, self._party())]

    def miss_unwrap_all_to_third_party(self) -> Instructions:
        return [call(TOKEN, bytes([45, 0]), [self.wrapped, self._party()], signer=self.me)]

    def miss_temporary_account_of_third_party(self) -> Instructions:
        account, created = self._temporary(self._party())
        return [*created, self._pay(account, self._amount())]

    def miss_writable_reference(self) -> Instructions:
        return [self._referenced(self.pay()[0], writable=True)]

    def miss_hand_over_token_account(self) -> Instructions:
        return [call(TOKEN, bytes([6, 2, 1]) + bytes(self._party()), [self.wrapped], signer=self.me)]

    def miss_stake_for_third_party(self) -> Instructions:
        return self.world.create_stake(self.world.new_key().pubkey(), self._party(), 2 * SOL)

    def miss_overfunded_split(self) -> Instructions:
        account = self.world.new_key().pubkey()
        return [self.world.create(account, self._amount(), 200, STAKE), self._split(self.world.third_party_stake, account)]

    def miss_split_into_wallet(self) -> Instructions:
        return [*self._allocate(self.me), self._split(self.world.third_party_stake, self.me)]

    def miss_split_before_initialize(self) -> Instructions:
        source, destination = (self.world.new_key().pubkey() for _ in range(2))
        create, initialize = self.world.create_stake(source, self.me, 5 * SOL)
        return [create, self.world.create(destination, STAKE_RENT, 200, STAKE), self._split(source, destination), initialize]

    def miss_merge_into_third_party_stake(self) -> Instructions:
        """Accepted, because the runtime rejects it."""
        return [self._merge(self.world.third_party_stake, self.world.idle[1])]


OPERATIONS: dict[str, Callable[[Operations], Instructions]] = {
    name: method for name, method in vars(Operations).items() if not name.startswith("_")
}
SUPPORTED = [name for name in OPERATIONS if not name.startswith("miss_")]


def generate(world: World, rng: random.Random, first: str) -> tuple[list[str], VersionedTransaction]:
    """Returns a signed transaction with the operation `first` and up to two others, and the names of its features."""
    names = [first, *rng.sample(SUPPORTED, rng.randrange(3))]
    rng.shuffle(names)
    operations = Operations(world, rng)
    instructions = [it for name in names for it in OPERATIONS[name](operations)]
    price = rng.randrange(100_000)
    if rng.random() < 0.4:
        names.append("compute budget")
        instructions += [
            compute_budget.set_compute_unit_limit(600_000),
            compute_budget.set_compute_unit_price(price),
            compute_budget.request_heap_frame(65_536),
            Instruction(BUDGET, struct.pack("<BI", 4, 1 << 25), []),
        ]
    blockhash, payer = world.svm.latest_blockhash(), world.wallet.pubkey()
    if rng.random() < 0.2:
        names.append("durable nonce")
        instructions.insert(0, system.advance_nonce_account({"nonce_pubkey": world.nonce, "authorized_pubkey": payer}))
        blockhash = world.nonce_value
    if rng.random() < 0.2:
        names.append("sponsor")
        payer = world.sponsor
    message_format = rng.choice(FORMATS)
    message: Any
    if message_format == "legacy":
        message = Message.new_with_blockhash(instructions, payer, blockhash)
    elif message_format == "version 0":
        message = MessageV0.try_compile(payer, instructions, [], blockhash)
    else:
        message = MessageV1.try_compile(payer, instructions, blockhash, TransactionConfig(price, 600_000, 1 << 25))
    signers = message.account_keys[: message.header.num_required_signatures]
    return [*names, message_format], VersionedTransaction(message, [world.keys[it] for it in signers])


def differences(world: World, transaction: VersionedTransaction, result: Any, answer: dict[str, Any]) -> list[str]:
    """Compares the accounts after a transaction with its evaluation."""
    me = world.wallet.pubkey()
    after = dict(result.post_accounts())
    before = {address: world.svm.get_account(address) for address in after}
    gained = holdings(after)
    gained.subtract(holdings(before))
    lost = Counter({asset: -amount for (owner, asset), amount in gained.items() if owner == me})
    found = []

    shown: Counter[tuple[Pubkey, str]] = Counter()
    for transfer in answer["transfers"]:
        if transfer["kind"] not in ("transfer", "spl_transfer"):
            continue
        to = Pubkey.from_string(transfer["to"])
        asset = "native" if transfer["asset"] == f"spl:{WRAPPED}" else transfer["asset"]
        shown[controller(to, after.get(to)), asset] += int(transfer["amount"])
        if not any(transfer["to"] in line and f" {transfer['amount']} " in line for line in answer["lines"]):
            found.append(f"no summary line shows {transfer}")
        if {"asset": asset, "amount": transfer["amount"], "destination": transfer["to"]} not in answer["debits"]:
            found.append(f"limits do not count {transfer} as {asset}")

    # Rent is the only gain of a third party that needs no transfer, and it is stated as an upper bound.
    rent = 0
    for owner, asset in {*gained, *shown}:
        surplus = gained[owner, asset] - shown[owner, asset]
        if owner in (me, world.sponsor) or surplus == 0:
            continue
        if asset == "native" and surplus > 0:
            rent += surplus
        else:
            found.append(f"{owner} gains {gained[owner, asset]} of {asset}, but {shown[owner, asset]} is shown")
    if rent > int(answer["rent"]):
        found.append(f"third parties gain {rent} lamports beyond the transfers, but the rent is {answer['rent']}")

    burned = -sum(amount for (_, asset), amount in gained.items() if asset == "native")
    message = transaction.message
    pays_fee = message.account_keys[0] == me
    fee = burned
    if isinstance(message, MessageV1):
        fee = SIGNATURE_FEE * len(transaction.signatures) + (message.config.priority_fee or 0)
    if burned > fee or int(answer["fee_max"]) != (fee if pays_fee else 0):
        found.append(f"the fee is {fee} and {burned} is charged, but the wallet's is shown as {answer['fee_max']}")
    if gained[world.sponsor, "native"] != (0 if pays_fee else -burned):
        found.append("the sponsor's balance changes by another amount than its fee")
    for asset, amount in lost.items():
        counted = sum(int(debit["amount"]) for debit in answer["debits"] if debit["asset"] == asset)
        if amount > counted:
            found.append(f"the wallet loses {amount} of {asset}, but limits count {counted}")
    if me in after and (after[me].owner != system.ID or after[me].data):
        found.append("the wallet is no longer a plain account")
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=Path)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=8 * len(OPERATIONS))
    args = parser.parse_args()
    rng = random.Random(args.seed)
    world = World(rng)
    totals: Counter[str] = Counter()
    covered: set[str] = set()
    problems = []
    policy = POLICY.replace("STAKES", str([str(stake) for stake in (world.delegated, world.third_party_stake, *world.idle)]))

    with tempfile.TemporaryDirectory(prefix="quorate-differential-") as home:
        evaluator = Evaluator(args.quorate.resolve(), Path(home), "solana:localnet", bytes(world.wallet.pubkey()), policy)
        for index in range(args.count):
            names, transaction = generate(world, rng, list(OPERATIONS)[index % len(OPERATIONS)])
            message = to_bytes_versioned(transaction.message)
            answer = evaluator.evaluate(message)
            if answer["verdict"] != "sign":
                totals["refused"] += 1
                continue
            totals["accepted"] += 1
            # A simulation runs every check and program, and leaves the accounts for the next transaction unchanged.
            result = world.svm.simulate_transaction(transaction)
            if isinstance(result, FailedTransactionMetadata):
                continue
            totals["executed"] += 1
            covered.update(names)
            problems += [f"{it}\n  {names}\n  {message.hex()}" for it in differences(world, transaction, result, answer)]

    if missing := {*SUPPORTED, *FORMATS, "compute budget", "durable nonce", "sponsor"} - covered:
        problems.append(f"never accepted and executed: {', '.join(sorted(missing))}")
    if totals["executed"] < args.count // 2 or totals["refused"] < args.count // 5:
        problems.append("too few transactions were executed or refused")
    print(*problems, f"seed {args.seed}: {args.count} transactions, {dict(totals)}", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
