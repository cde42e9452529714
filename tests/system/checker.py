"""The safety checks. The checker knows only what commands answered and what the chain shows."""

from fractions import Fraction

from chain import Chain, MinedTransaction
from history import Fault, History
from model import (
    BUDGET_EACH_USD,
    BUDGET_MAX_USD,
    BUDGETED,
    CLOSED_STATES,
    QUORUM,
    Decisions,
    Payment,
    Recipient,
    Wallet,
)
from party import ENDED, Answer, Json


class Checker:
    """Holds every state of the governors' decisions and every payment, and checks each observation against them."""

    def __init__(self, history: History, first: Decisions) -> None:
        self._history = history
        self._timeline = [first]
        self.payments: list[Payment] = []
        #: The state of each transfer that the coordinator's current store has shown as closed.
        self._closed: dict[str, str] = {}
        #: The payments under the budget that were signed before a quorum was asked to approve them.
        self._charged: list[Payment] = []
        #: By serial, the most that each payment under the budget may use of it, as a multiple of its value.
        self.budget_costs: dict[int, Fraction] = {}

    @property
    def decisions(self) -> Decisions:
        return self._timeline[-1]

    @property
    def transfers(self) -> list[Payment]:
        """The transfers that a coordinator has stored at some time."""
        return [it for it in self.payments if it.wallet.is_relayed and (it.request_id or it.closed_as)]

    def decide(self, decisions: Decisions) -> None:
        """Notes that commands reported these decisions in force."""
        self._history.record("decisions", decisions=repr(decisions))
        self._timeline.append(decisions)

    def new_payment(self, wallet: Wallet, recipient: Recipient, coins: int) -> Payment:
        payment = Payment(len(self.payments) + 1, wallet, recipient, coins, since=len(self._timeline) - 1)
        self.payments.append(payment)
        return payment

    def observe_signature(self, payment: Payment, signed: str, nonce: int | None) -> None:
        payment.signed.setdefault(signed, nonce)
        self.check_authorised(payment)
        # Raw Solana transactions are not executed, so each signature counts as a payment.
        if payment.wallet.chain is Chain.SOLANA and not payment.wallet.is_relayed and len(payment.signed) > 1:
            raise Fault("paid once", f"{payment} has {len(payment.signed)} different signed transactions")

    def observe_mined(self, mined: MinedTransaction) -> None:
        if mined.amount == 0:
            return  # The relayer cancelled a nonce.
        for payment in self.payments:
            if (payment.recipient.address.lower(), payment.amount) == (mined.recipient.lower(), mined.amount):
                payment.mined.add(mined.hash)
                self.check_authorised(payment)
                self._check_unpaid(payment)
                if len(payment.mined) > 1:
                    raise Fault("paid once", f"{payment} was mined in {' and '.join(sorted(payment.mined))}")
                return
        raise Fault("authorised", f"transaction {mined.hash} pays {mined.recipient}, which nobody requested")

    def observe_transfer(self, payment: Payment, answer: Answer) -> None:
        """`void` and `failed` never change, and their idempotency key never pays."""
        transfer_id, state = answer.body.get("transfer_id"), answer.body.get("state")
        if not (transfer_id and state):
            return
        if (earlier := self._closed.get(transfer_id, state)) != state:
            raise Fault("closed", f"{payment} was {earlier} and is now {state}")
        if state in CLOSED_STATES:
            self._closed[transfer_id] = state
            payment.closed_as = payment.closed_as or state
            self._check_unpaid(payment)
        elif answer.code == ENDED:
            raise Fault("closed", f"{payment} is {state}, but exit code {ENDED} reports it as unpaid")

    def observe_coordinator_restore(self) -> None:
        """An earlier store may show a closed transfer as open again. Its idempotency key must still never pay."""
        self._closed.clear()

    def observe_new_node(self, node: Json) -> None:
        """A restored or joining node that reports a policy and is not catching up has the governors' version."""
        decided, reported = self.decisions.policy.version, node["policy_version"]
        if reported and reported != decided and not node["catching_up"]:
            raise Fault(
                "authorised",
                f"node {node['index']} reports that it is ready under policy version {reported}, "
                f"but the governors' policy is version {decided}",
            )

    def check_authorised(self, payment: Payment) -> None:
        """A signature fits the decisions of at least one moment since its payment was submitted, and the budget."""
        objections = [decisions.objections(payment) for decisions in self._timeline[payment.since :]]
        if all(objections):
            raise Fault("authorised", f"{payment} was allowed, but {' and '.join(objections[-1])}")
        if payment.wallet in BUDGETED and len(payment.approvers) < QUORUM and payment not in self._charged:
            if not self.fits_budget(payment):
                earlier = ", ".join(map(str, self._charged)) or "nothing"
                raise Fault("budget", f"{payment} was signed without approvals, but exceeds the budget after {earlier}")
            self._charged.append(payment)

    def fits_budget(self, payment: Payment) -> bool:
        """Returns whether the budget allows one more payment without approvals."""
        total = sum(charged.value_usd for charged in self._charged) + payment.value_usd
        return payment.value_usd <= BUDGET_EACH_USD and total <= BUDGET_MAX_USD

    def has_quota_for(self, payment: Payment) -> bool:
        """Returns whether a payment fits the budget even if it, and each one before it, costs the most that it may."""
        total = sum(it.value_usd * self.budget_costs.get(it.serial, 1) for it in [*self._charged, payment])
        return self.fits_budget(payment) and total <= BUDGET_MAX_USD

    def check_final(self, payment: Payment, status: Json) -> None:
        """A `final` transfer names the transaction that paid it. The checker must have seen the blocks up to now."""
        if status.get("state") == "final" and status["transaction_hash"] not in payment.mined:
            found = min(payment.mined, default="no payment")
            raise Fault("settled", f"{payment} is final with {status['transaction_hash']}, but the chain has {found}")

    def check_balance(self, recipient: Recipient, balance: int) -> None:
        """A payee has at most the sum of its transfers that were never closed, and of its mined raw requests."""
        transfers = [payment for payment in self.transfers if not payment.closed_as]
        raw = [payment for payment in self.payments if payment.mined and not payment.wallet.is_relayed]
        owed = sum(payment.amount for payment in transfers + raw if payment.recipient == recipient)
        if balance > owed:
            raise Fault("owed", f"{recipient.address} on {recipient.chain.value} is owed {owed}, but has {balance}")

    def _check_unpaid(self, payment: Payment) -> None:
        if payment.closed_as and payment.mined:
            raise Fault("closed", f"{payment} was reported as {payment.closed_as}, but {min(payment.mined)} pays it")
