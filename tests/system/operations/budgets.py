"""Payments that compete for the budget."""

from functools import partial

from model import BUDGETED, Payment
from operations import payments
from party import Answer
from waiting import until
from world import World


def spend(world: World) -> None:
    """Sends several payments at once. Each is signed if it fits the budget, and otherwise after its approvals."""
    wallets = [wallet for wallet in BUDGETED if world.signs_transfers or not wallet.is_relayed]
    wallets = [wallet for wallet in wallets if world.decisions.payable(wallet.chain)]
    sent = [world.new_payment(world.rng.choice(wallets), world.rng.randint(1, 3)) for _ in range(3) if wallets]
    for payment in sent:
        payments.submit(world, payment)
    for payment in sent:
        answer = until(f"{payment} is signed or exceeds the budget", partial(_read_if_decided, world, payment, sent))
        payments.finish(world, payment, answer)


def _read_if_decided(world: World, payment: Payment, rivals: list[Payment]) -> Answer | None:
    """Returns a payment's status once it is signed, or waits for approvals that it needs."""
    answers = {rival.serial: payments.read(world, rival) for rival in rivals}
    answer = answers[payment.serial]
    # A restored or new node has no quota in this window.
    may_wait = world.transfers_from or not world.checker.fits_budget(payment)
    return answer if payment.signed or (may_wait and payments.waits_for_budget(answer)) else None
