"""Executes the demo's signed transactions in Solana's own runtime: LiteSVM, the validator's code in one process, from solders.

    tests/chains/solana_runtime.py QUORATE [--connection FILE] [PART...]

QUORATE is the binary. Without the connection file of a running demo, one is started and stopped. The runtime accepts a
blockhash only while it is the latest one, checks every signature, and has the programs of the main network. The parts, all by default:
"""

import argparse
import base64
import json
import os
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path

from solders.account import Account
from solders.hash import Hash
from solders.instruction import AccountMeta, Instruction
from solders.litesvm import LiteSVM
from solders.message import Message
from solders.pubkey import Pubkey
from solders.system_program import ID as SYSTEM
from solders.token import ID as TOKEN
from solders.token.associated import get_associated_token_address
from solders.token.state import Mint, TokenAccount, TokenAccountState
from solders.transaction import VersionedTransaction
from solders.transaction_metadata import FailedTransactionMetadata

SOL = 1_000_000_000
FEE = 5_000
USDC = 1_000_000
ASSOCIATED = Pubkey.from_string("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL")
# More blocks than the lifetime of any blockhash.
LONG = 200
WAITING, DENIED = 5, 4


class Chain:
    """The runtime, and a program that prints its latest blockhash as a backend's own would."""

    def __init__(self, home):
        self.svm = LiteSVM()
        self.file = home / "blockhash"
        self.program = home / "latest-blockhash"
        self.program.write_text(f"#!/bin/sh\ncat '{self.file}'\n")
        self.program.chmod(0o700)
        self.tell()

    def tell(self):
        self.file.write_text(f"{self.blockhash()}\n")

    def blockhash(self):
        return self.svm.latest_blockhash()

    def go_on(self, blocks=LONG):
        for _ in range(blocks):
            self.svm.expire_blockhash()
        self.svm.warp_to_slot(self.svm.get_clock().slot + blocks)
        self.tell()

    def send(self, signed):
        """Executes a transaction. Returns the reason if it is rejected."""
        result = self.svm.send_transaction(VersionedTransaction.from_bytes(bytes.fromhex(signed)))
        return str(result.err()) if isinstance(result, FailedTransactionMetadata) else None

    def balance(self, address):
        return self.svm.get_balance(address) or 0

    def tokens(self, address):
        account = self.svm.get_account(address)
        return TokenAccount.from_bytes(account.data).amount if account else None


class Quorate:
    """The command line, as a backend and two approvers use it."""

    def __init__(self, program, demo):
        self.program, self.demo = program, demo
        self.people = Path(demo["cluster"]).parent / "people"
        self.wallet = demo["settlement_wallet"]
        self.to = Pubkey.from_string(demo["settlement_to"])
        self.initiator = ["--initiator", demo["initiator"], "--initiator-key", demo["initiator_key"]]
        told = self.run("wallet", "nonce-account", "show", "--wallet", self.wallet)
        self.address, self.nonce_account = (Pubkey.from_string(told[key]) for key in ("address", "account"))

    def command(self, *words):
        return [self.program, *map(str, words), "--json", "--quiet", "--cluster", self.demo["cluster"]]

    def run(self, *words, expect=0):
        done = subprocess.run(self.command(*words), capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=120)
        if done.returncode != expect:
            sys.exit(f"{' '.join(map(str, words))}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
        return json.loads(done.stdout)

    def named(self, name):
        return ["--wallet", self.wallet, "--idempotency-key", f"runtime-{name}", *self.initiator]

    def sign(self, name, *words):
        """A request that needs no approval."""
        return self.run(*words, *self.named(name), "--wait", 60)["signed_tx"]

    def ask(self, name, *words):
        """A payment of 2 SOL, which needs two approvals."""
        words = ["request", "submit", "--to", self.to, "--lamports", 2 * SOL, *words]
        return self.run(*words, *self.named(name), expect=WAITING)["request_id"]

    def approve(self, request):
        for person in ("alice", "bob"):
            key = self.people / f"{person}.key"
            self.run("approve", request, "--person", person, "--credential", "key", "--signing-key", key, "--yes")

    def released(self, request):
        return self.run("request", "status", request, "--wait", 60)["signed_tx"]


def durable_nonce(chain, quorate, check):
    """a payment on a nonce account that the wallet made, approved after any blockhash would have expired"""
    made = quorate.sign("create", "wallet", "nonce-account", "create", "--blockhash", chain.blockhash())
    check("the wallet's nonce account is made", chain.send(made) is None)
    chain.go_on(1)
    account = chain.svm.get_account(quorate.nonce_account)
    answer = {"result": {"value": {
        "data": [base64.b64encode(account.data).decode(), "base64"], "lamports": account.lamports, "owner": str(account.owner),
    }}}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(answer, file)
        file.flush()
        told = quorate.run("wallet", "nonce-account", "show", "--wallet", quorate.wallet, "--data", file.name)
    check("it is the wallet's, and its value is known", told["is_wallets"] and told["nonce"])

    request = quorate.ask("late", "--nonce-account", quorate.nonce_account, "--nonce", told["nonce"])
    chain.go_on()
    quorate.approve(request)
    signed, before = quorate.released(request), chain.balance(quorate.to)
    check(f"approved {LONG} blocks later, it is executed", chain.send(signed) is None)
    check("and moves 2 SOL", chain.balance(quorate.to) - before == 2 * SOL)
    chain.go_on(1)
    check("a second time it is refused", chain.send(signed) is not None)
    check("and moves nothing", chain.balance(quorate.to) - before == 2 * SOL)

    before = chain.balance(quorate.address)
    closed = quorate.sign("close", "wallet", "nonce-account", "close", "--blockhash", chain.blockhash())
    check("the account is closed", chain.send(closed) is None and chain.svm.get_account(quorate.nonce_account) is None)
    check("and its coins are back", chain.balance(quorate.address) == before + account.lamports - FEE)


def new_recipient(chain, quorate, check):
    """a token payment to a recipient without a token account: the same transaction creates one"""
    mint = Pubkey.from_string(quorate.demo["usdc"])
    source, target = (get_associated_token_address(owner, mint) for owner in (quorate.address, quorate.to))
    held = 1_000 * USDC
    for address, state in (
        (mint, Mint(None, held, 6, True)),
        (source, TokenAccount(mint, quorate.address, held, None, TokenAccountState.Initialized, None, 0)),
    ):
        data = bytes(state)
        chain.svm.set_account(address, Account(chain.svm.minimum_balance_for_rent_exemption(len(data)), data, TOKEN))
    check("there is no account for the token yet", chain.tokens(target) is None)

    payer = AccountMeta(quorate.address, True, True)
    plain = [AccountMeta(key, False, False) for key in (quorate.to, mint, SYSTEM, TOKEN)]
    opening = Instruction(ASSOCIATED, b"\x01", [payer, AccountMeta(target, False, True), *plain])
    amount = 250 * USDC
    transfer = Instruction(TOKEN, b"\x0c" + amount.to_bytes(8, "little") + b"\x06", [
        AccountMeta(source, False, True), AccountMeta(mint, False, False), AccountMeta(target, False, True), payer,
    ])
    message = Message.new_with_blockhash([opening, transfer], quorate.address, chain.blockhash())
    with tempfile.NamedTemporaryFile(suffix=".bin") as file:
        file.write(bytes(message))
        file.flush()
        signed = quorate.sign("usdc", "request", "submit", "--tx", file.name)
    check("it is executed", chain.send(signed) is None)
    check("250 USDC have moved", (chain.tokens(source), chain.tokens(target)) == (held - amount, amount))


def expired(chain, quorate, check):
    """the control: the same payment with an ordinary blockhash, approved equally late, is rejected"""
    request = quorate.ask("expired", "--blockhash", chain.blockhash())
    chain.go_on()
    quorate.approve(request)
    signed, before = quorate.released(request), chain.balance(quorate.to)
    check("it is refused for its blockhash", "BlockhashNotFound" in (chain.send(signed) or "executed"))
    check("and moves nothing", chain.balance(quorate.to) == before)


def open_blockhash(chain, quorate, check):
    """payments without a blockhash, which get a late blockhash after approval: from a program, and manually"""
    none = ["--blockhash", Hash.default()]
    words = ["request", "submit", "--to", quorate.to, "--lamports", 2 * SOL, *none, *quorate.named("program")]
    command = quorate.command(*words, "--wait", 60, "--blockhash-from", chain.program)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, stdin=subprocess.DEVNULL) as waiting:
        request = None
        while request is None:
            listed = quorate.run("request", "list", "--state", "announced", "--wallet", quorate.wallet)["requests"]
            request = next((r["request_id"] for r in listed if r["idempotency_key"] == "runtime-program"), None)
            if waiting.poll() is not None:
                sys.exit(f"the submission ended early: {waiting.stdout.read()}")
            time.sleep(0.1)
        chain.go_on()
        quorate.approve(request)
        told, _ = waiting.communicate(timeout=120)
    before = chain.balance(quorate.to)
    check("filled by a program, it is executed", chain.send(json.loads(told)["signed_tx"]) is None)
    check("and moves 2 SOL", chain.balance(quorate.to) - before == 2 * SOL)

    chain.go_on(1)
    request = quorate.ask("hand", *none)
    chain.go_on()
    quorate.approve(request)
    quorate.run("request", "blockhash", request, chain.blockhash(), *quorate.initiator)
    check("filled by hand, it is executed", chain.send(quorate.released(request)) is None)
    check("and moves 2 SOL", chain.balance(quorate.to) - before == 4 * SOL)


PARTS = {
    "durable-nonce": durable_nonce,
    "new-recipient": new_recipient,
    "expired": expired,
    "open-blockhash": open_blockhash,
}


def started(program, home):
    """A running demo and its processes."""
    connection = home / "connection.toml"
    words = ["demo", "--keep-running", "--json", "--quiet", "--dir", home / "cluster", "--connection", connection]
    done = subprocess.run([program, *words], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if done.returncode != 0:
        sys.exit(f"the demo failed: {done.stdout}{done.stderr}")
    return connection, [int(pid) for pid in tomllib.loads(connection.read_text())["pids"].split()]


def end(processes):
    """Stops these processes by ID and waits for them to exit, so that their directory can be removed."""
    for pid in processes:
        os.kill(pid, 15)
    deadline = time.monotonic() + 20
    while time.monotonic() < deadline and any(Path(f"/proc/{pid}").exists() for pid in processes):
        time.sleep(0.1)


def main():
    parts = "\n".join(f"  {name:<16}{part.__doc__}" for name, part in PARTS.items())
    parser = argparse.ArgumentParser(description=__doc__ + parts, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=Path)
    parser.add_argument("--connection", type=Path)
    parser.add_argument("parts", nargs="*", metavar="PART")
    args = parser.parse_intermixed_args()
    if unknown := set(args.parts) - set(PARTS):
        parser.error(f"no such part: {', '.join(unknown)}")
    good = True

    with tempfile.TemporaryDirectory(prefix="quorate-runtime-") as folder:
        home, processes = Path(folder), []
        program, connection = args.quorate.resolve(), args.connection
        try:
            if connection is None:
                connection, processes = started(program, home)
            chain, quorate = Chain(home), Quorate(program, tomllib.loads(connection.read_text()))
            chain.svm.airdrop(quorate.address, 100 * SOL)
            for name in args.parts or PARTS:

                def check(what, holds):
                    nonlocal good
                    print(f"{name}: {what}: {'yes' if holds else 'NO'}", flush=True)
                    good = good and bool(holds)

                PARTS[name](chain, quorate, check)
                # The next part begins with another blockhash, so that identical messages are not rejected as duplicates.
                chain.go_on(1)
        finally:
            end(processes)
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
