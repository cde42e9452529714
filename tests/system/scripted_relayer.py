"""A Solana relayer that requests the attempts an operation names, and executes them on LiteSVM.

Field numbers are those of proto/proto/quorate/v1/transfers.proto and quotes.proto.
"""

import base64
import hashlib
import struct
from collections import Counter

from solders import system_program
from solders.compute_budget import set_compute_unit_limit, set_compute_unit_price
from solders.instruction import Instruction
from solders.keypair import Keypair
from solders.message import Message
from solders.pubkey import Pubkey
from solders.transaction import VersionedTransaction

import grpc_client
from chain import MinedTransaction
from cluster import INITIATOR_KEY
from history import Fault
from model import Payment, Wallet
from waiting import DEADLINE_SECONDS
from world import World

_COMPUTE_UNITS = 60_000
_DAY_MS = 24 * 60 * 60 * 1000
_MAX_SEED = 32
# Fields of `TransferStatus`.
_SIGNED_INTENT, _EXPIRES_MS, _ROUND_ENDS = 6, 19, 24


class ScriptedRelayer:
    """The relayer of one transfer."""

    def __init__(self, world: World, payment: Payment) -> None:
        self._world, self.payment, self._party = world, payment, world.cluster.scripted_relayer
        self._transfer_id = bytes.fromhex(str(payment.request_id))
        self._recipient = Pubkey.from_string(payment.recipient.address)
        self._chain = world.solana
        self._status: grpc_client.Fields = {}
        #: The number of signed attempts in each round.
        self._attempts: Counter[int] = Counter()
        self._unsent: list[tuple[int, VersionedTransaction]] = []
        #: The round and hash of the transaction that paid.
        self._paid_by: tuple[int, str] | None = None

    def request_attempt(self, wallet: Wallet, round_number: int) -> bool:
        """Returns whether an attempt was signed. It tries a marker of the round's own before that of round 0."""
        sender = Pubkey.from_string(self._world.cluster.address_of(wallet))
        self._chain.airdrop(sender, 10 * self.payment.amount)
        # A relayer that the policy has removed gets no answer, but still has the last one.
        self._status = self._call("Transfers/GetTransfer", self._transfer_id) or self._status
        status = self._status
        number, ends = self._attempts[round_number], status[_ROUND_ENDS][:round_number]
        claim = _fields(*status[_SIGNED_INTENT]) + self._round_id(round_number) + bytes([round_number]) + b"".join(ends)
        for marker_round in dict.fromkeys((round_number, 0)):
            suffix = base64.urlsafe_b64encode(self._round_id(marker_round)).decode()
            message = self._message(sender, f"qrt/{status[_EXPIRES_MS][0] // _DAY_MS:04x}{suffix}"[:_MAX_SEED])
            if signed := self._submit(b"\0quorate/attempt/v1\0" + _fields(message) + bytes([number, 1]) + claim):
                self._attempts[round_number] += 1
                self._unsent.append((round_number, VersionedTransaction.from_bytes(bytes.fromhex(signed))))
                return True
        return False

    def execute_all(self) -> None:
        """Executes the signed attempts, newest first, and shows the checker each one that pays."""
        while self._unsent:
            round_number, transaction = self._unsent.pop()
            before, signature = self._chain.get_balance(self._recipient) or 0, str(transaction.signatures[0])
            result = self._chain.send_transaction(transaction)
            self._world.history.record("execute", signature=signature, result=str(result))
            if amount := (self._chain.get_balance(self._recipient) or 0) - before:
                self._world.checker.observe_mined(MinedTransaction(signature, str(self._recipient), amount))
                self._paid_by = round_number, signature

    def report_expired(self) -> None:
        """Lets the signed attempts expire, and reports round 0 as unpaid."""
        self._chain.expire_blockhash()
        self._report(0, "unpaid", problem="attempts_exhausted")

    def waive(self, round_number: int) -> bool:
        """Asks the nodes to end a round in which nothing was signed, and returns whether they did."""
        report = self._encode_report(round_number, "blocked")
        authorization = grpc_client.encode({1: report, 2: self._sign("transfer/report", report)})
        return bool(self._call("Transfers/WaiveRound", self._transfer_id, round_number, authorization))

    def report_final(self) -> None:
        if self._paid_by is None:
            raise Fault("liveness", f"no signed attempt of {self.payment} succeeded on the chain")
        round_number, signature = self._paid_by
        self._report(round_number, "final", signature)

    def _message(self, sender: Pubkey, seed: str) -> bytes:
        marker = system_program.create_account_with_seed(
            {
                "from_pubkey": sender,
                "to_pubkey": Pubkey.create_with_seed(sender, seed, system_program.ID),
                "base": sender,
                "seed": seed,
                "lamports": self._chain.minimum_balance_for_rent_exemption(0),
                "space": 0,
                "owner": system_program.ID,
            }
        )
        instructions = [
            # Nodes accept one encoding, which does not list the sender again as the base.
            Instruction(marker.program_id, marker.data, marker.accounts[:2]),
            set_compute_unit_limit(_COMPUTE_UNITS),
            # Each attempt has its own price, so that the chain cannot drop it as a duplicate.
            set_compute_unit_price(self._attempts.total()),
            system_program.transfer(
                {"from_pubkey": sender, "to_pubkey": self._recipient, "lamports": self.payment.amount}
            ),
        ]
        return bytes(Message.new_with_blockhash(instructions, sender, self._chain.latest_blockhash()))

    def _submit(self, attempt: bytes) -> str | None:
        """Returns the signed transaction in hex, or `None` if the attempt was refused."""
        cluster, wallet, now_ms = self._world.cluster, self.payment.wallet, self._now_ms()
        intent = b"\1" + _fields(cluster.id) + bytes.fromhex(cluster.key_ids[wallet.key])
        intent += _fields(wallet.name, wallet.chain.value, attempt, self._party.name, f"attempt-{self._world.serial()}")
        intent += struct.pack(">QQ", now_ms, now_ms + 1000 * DEADLINE_SECONDS) + _fields("")
        request_id = _tagged_hash("intent", intent)
        if not self._call("Quorate/Submit", intent + self._sign("intent/signature", request_id)):
            return None
        status = cluster.operator.ask("request", "status", request_id.hex(), "--wait", DEADLINE_SECONDS)
        return status.body.get("signed_tx")

    def _report(self, round_number: int, outcome: str, signature: str = "", problem: str = "") -> None:
        report = self._encode_report(round_number, outcome, signature, problem)
        self._call("Transfers/ReportChainState", report, self._sign("transfer/report", report))

    def _encode_report(self, round_number: int, outcome: str, signature: str = "", problem: str = "") -> bytes:
        transfer = grpc_client.encode({1: self._transfer_id, 2: round_number, 3: outcome, 4: signature, 7: problem})
        report = grpc_client.encode({1: self._world.cluster.id, 2: self._party.name, 3: self._now_ms(), 4: transfer})
        if outcome == "unpaid":
            # A round with a marker has its own ID as its conflict key.
            unpaid_round = grpc_client.encode({1: self._transfer_id, 2: self._round_id(round_number)})
            report += grpc_client.encode({102: unpaid_round})
        return report

    def _call(self, method: str, *fields: bytes | int) -> grpc_client.Fields:
        return grpc_client.call(self._world, self._party, method, grpc_client.encode(dict(enumerate(fields, 1))))

    def _round_id(self, round_number: int) -> bytes:
        return _tagged_hash("transfer/round", self._transfer_id, bytes([round_number]))

    def _sign(self, tag: str, message: bytes) -> bytes:
        key = Keypair.from_seed(bytes.fromhex((self._party.home / INITIATOR_KEY).read_text()))
        return bytes(key.sign_message(_tagged_hash(tag, message)))

    def _now_ms(self) -> int:
        return int(1000 * self._world.cluster.clock.now())


def _fields(*values: bytes | str) -> bytes:
    """Encodes each value with a four-byte length prefix."""
    encoded = (value.encode() if isinstance(value, str) else value for value in values)
    return b"".join(len(data).to_bytes(4, "big") + data for data in encoded)


def _tagged_hash(tag: str, *values: bytes) -> bytes:
    prefix = hashlib.sha256(f"quorate/policy/v1/{tag}".encode()).digest()
    return hashlib.sha256(2 * prefix + _fields(*values)).digest()
