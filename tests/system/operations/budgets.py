"""Payments that compete for the budget."""

from fractions import Fraction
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
    nodes, threshold = world.cluster.shape.nodes, world.cluster.shape.threshold
    for payment in sent:
        if world.transfers_from:
            # One holder has no quota: `(N - f) / (m - f)`, with `f` one below the threshold.
            world.checker.budget_costs[payment.serial] = Fraction(nodes - threshold + 1, nodes - threshold)
        payments.submit(world, payment)
    for payment in sent:
        answer = until(f"{payment} is signed or exceeds the budget", partial(_read_if_decided, world, payment, sent))
        payments.finish(world, payment, answer)


def _read_if_decided(world: World, payment: Payment, rivals: list[Payment]) -> Answer | None:
    """Returns a payment's status once it is signed, or waits for approvals that it needs."""
    answers = {rival.serial: payments.read(world, rival) for rival in rivals}
    answer = answers[payment.serial]
    may_wait = not (_has_enough_holders(world) and world.checker.has_quota_for(payment))
    return answer if payment.signed or (may_wait and payments.waits_for_budget(answer)) else None


def _has_enough_holders(world: World) -> bool:
    """Returns whether the founding nodes hold the quota, and at most one has lost it for this window by a restore."""
    founding = range(1, world.cluster.shape.nodes + 1)
    return set(world.cluster.nodes) == set(founding) and len(world.transfers_from) <= 1
