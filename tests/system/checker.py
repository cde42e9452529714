"""The safety checks. The checker knows only what commands answered and what the chain shows."""

from chain import Chain, MinedTransaction
from history import Fault, History
from model import Decisions, Payment, Recipient, Wallet
from party import Json


class Checker:
    """Holds every state of the governors' decisions and every payment, and checks each observation against them."""

    def __init__(self, history: History, first: Decisions) -> None:
        self._history = history
        self._timeline = [first]
        self.payments: list[Payment] = []

    @property
    def decisions(self) -> Decisions:
        return self._timeline[-1]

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
        if payment.wallet.chain is Chain.SOLANA and len(payment.signed) > 1:
            raise Fault("paid once", f"{payment} has {len(payment.signed)} different signed transactions")

    def observe_mined(self, mined: MinedTransaction) -> None:
        if mined.amount == 0:
            return  # The relayer cancelled a nonce.
        for payment in self.payments:
            if (payment.recipient.address.lower(), payment.amount) == (mined.recipient.lower(), mined.amount):
                payment.mined.add(mined.hash)
                self.check_authorised(payment)
                if len(payment.mined) > 1:
                    raise Fault("paid once", f"{payment} was mined in {' and '.join(sorted(payment.mined))}")
                return
        raise Fault("authorised", f"transaction {mined.hash} pays {mined.recipient}, which nobody requested")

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
        """A signature fits the decisions of at least one moment since its payment was submitted."""
        objections = [decisions.objections(payment) for decisions in self._timeline[payment.since :]]
        if all(objections):
            raise Fault("authorised", f"{payment} was signed, but {' and '.join(objections[-1])}")
