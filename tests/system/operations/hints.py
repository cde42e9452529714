"""An operator who follows every hint of a transfer's status, and never checks the chain."""

from dataclasses import dataclass, field

from history import Fault
from model import CLOSED_STATES, RELAYED, Payment
from operations import payments
from party import INVALID, Answer, Json
from world import World


@dataclass
class TrustingOperator:
    """Gets transfers paid, with the backend and with approvers who approve whatever they are asked to."""

    world: World
    #: The transfers that have not read as `final` or closed yet.
    open_transfers: list[Payment]
    #: The last answer about each idempotency key.
    statuses: dict[str, Json] = field(default_factory=dict)
    #: The first false answer about a paid transfer. It is raised later, so that a run shows what following it costs.
    false_answer: Fault | None = None

    def follow_all(self) -> None:
        for payment in list(self.open_transfers):
            self.follow(payment)

    def follow(self, payment: Payment) -> None:
        """Reads a status, and takes its next step. `next_step` is prose, so the fields behind it decide."""
        answer = self.look_up(payment)
        status = answer.body
        state = status.get("state")
        reasons = [reason["code"] for reason in status.get("reasons", [])]

        if answer.code == INVALID or "awaits_repetition" in reasons:
            self._record("repeat", payment)
            payments.submit(self.world, payment)
        elif state == "final":
            self.open_transfers.remove(payment)
        elif state in CLOSED_STATES and status["closing_verified"]:
            self._pay_under_new_key(payment)
        elif status.get("retry_id"):
            self._approve(payment, status["retry_id"])
        elif status.get("unknown_reason") == "reported_unpaid":
            self._record("retry", payment)
            self.world.cluster.backend.attempt("transfer", "retry", status["transfer_id"], "--note", "as advised")
        elif (status.get("needs") or {}).get("groups") and status["next_step"]:
            self._approve(payment, status["transfer_id"])

    def look_up(self, payment: Payment) -> Answer:
        """Reads a status. The checker compares it with the chain, which does not influence the next step."""
        world = self.world
        # The scripted relayer reports a paid transfer as unpaid on purpose.
        was_paid = bool(payment.mined) and payment.wallet is RELAYED
        answer = payments.read_transfer(world, payment)
        self.statuses[payment.idempotency_key] = answer.body

        payments.check_balances(world)
        payments.observe(world)
        world.checker.check_final(payment, answer.body)
        reads_unpaid = answer.code == INVALID or answer.body.get("unknown_reason") == "reported_unpaid"
        if was_paid and reads_unpaid and not self.false_answer:
            self.false_answer = Fault("settled", f"{min(payment.mined)} pays {self.describe(payment)}")
        return answer

    def describe(self, payment: Payment) -> str:
        status = self.statuses.get(payment.idempotency_key, {})
        keys = ("error", "state", "unknown_reason", "problem", "detail", "next_step")
        found = {key: status[key] for key in keys if status.get(key)}
        return f"{payment}, which reads as {found}"

    def _approve(self, payment: Payment, request_id: str) -> None:
        self._record("approve", payment)
        for approver in self.world.quorum():
            # An approval may count even if its command fails.
            payment.approvers.add(approver.name)
            approver.attempt("approve", request_id, "--yes")

    def _pay_under_new_key(self, closed: Payment) -> None:
        self._record("pay under a new key", closed)
        replacement = self.world.checker.new_payment(closed.wallet, closed.recipient, closed.coins)
        self.open_transfers.remove(closed)
        self.open_transfers.append(replacement)
        payments.submit(self.world, replacement)

    def _record(self, step: str, payment: Payment) -> None:
        self.world.history.record("hint", step=step, idempotency_key=payment.idempotency_key)
