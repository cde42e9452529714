"""Transfers that their first round does not pay: denials, cancellations, expiries, reverts and retries."""

import contextlib
from collections.abc import Callable, Iterator

from history import Fault
from model import CLOSED_STATES, LARGE_COINS, RELAYED, RELAYED_ON_ANVIL, Payment
from operations import payments, recovery
from party import WAITING, Json, Party
from waiting import poll, until
from world import World


def deny_with_node_down(world: World) -> None:
    """A denied transfer closes while one node is down."""
    world.rng.choice(list(world.cluster.nodes.values())).kill()
    payment = world.checker.new_payment(RELAYED, world.unlisted[RELAYED.chain], 1)
    payments.submit(world, payment)
    wait_until_closed(world, payment, "void")
    recovery.wait_until_healed(world)


def cancel_waiting(world: World) -> None:
    payment = world.new_payment(RELAYED, LARGE_COINS)
    payments.submit(world, payment)
    cancel(world, payment)
    wait_until_closed(world, payment, "void")
    pay_under_new_key(world, payment)


def expire(world: World) -> None:
    payment = world.new_payment(RELAYED, LARGE_COINS)
    payments.submit(world, payment, "--valid-for", 5)
    wait_until_closed(world, payment, "void")
    pay_under_new_key(world, payment)


def cancel_signed(world: World) -> None:
    """A cancelled transfer gets no further round, and stays open while its signed transaction can pay."""
    with observing(world):
        reverting = world.new_payment(RELAYED)
        with pending(world, reverting):
            cancel(world, reverting)
            world.anvil.set_reverting(reverting.recipient.address, True)
        world.anvil.set_reverting(reverting.recipient.address, False)
        wait_until_closed(world, reverting, "failed")

        paying = world.new_payment(RELAYED)
        with pending(world, paying):
            cancel(world, paying)
        wait_for(world, paying, "has ended", has_ended)


def revert(world: World) -> None:
    """The observer ends a reverted round, and the next round pays."""
    with observing(world), reverted(world) as payment:
        wait_for_next_round(world, payment)
    payments.finish(world, payment, payments.read_transfer(world, payment))
    payments.check_receipt(world, payment, world.cluster.backend)


def retry(world: World) -> None:
    """Approvers end a reverted round, and the next round pays."""
    with reverted(world) as payment:
        retry_id = request_retry(world, payment)
    approve(payment, retry_id, *world.quorum())
    wait_for_next_round(world, payment)
    payments.finish(world, payment, payments.read_transfer(world, payment))
    payments.check_receipt(world, payment, world.cluster.backend)


def settle_all(world: World) -> None:
    """Has the backend repeat every transfer that must settle. Each must reach the state that the chain shows."""
    repeated = [it for it in world.checker.transfers if it.wallet in RELAYED_ON_ANVIL and world.must_settle(it)]
    with observing(world):
        for payment in world.rng.sample(repeated, len(repeated)):
            resubmit(world, payment)
        for payment in repeated:
            wait_until_settled(world, payment)


def resubmit(world: World, payment: Payment) -> None:
    # A coordinator accepts no transfer until it has recovered the keys.
    until(f"the repetition of {payment} is accepted", lambda: "state" in payments.submit(world, payment).body)


@contextlib.contextmanager
def observing(world: World) -> Iterator[None]:
    world.cluster.start(world.cluster.observer)
    yield
    world.cluster.observer.kill()


@contextlib.contextmanager
def pending(world: World, payment: Payment) -> Iterator[None]:
    """Submits a transfer, and keeps its transaction pending until the end."""
    with world.anvil.paused():
        payments.submit(world, payment)
        wait_for(world, payment, "is sent", lambda status: status["state"] == "sent")
        yield


@contextlib.contextmanager
def reverted(world: World) -> Iterator[Payment]:
    """Yields a transfer whose first transaction has reverted. Its recipient refuses payments until the end."""
    payment = world.new_payment(RELAYED)
    with pending(world, payment):
        world.anvil.set_reverting(payment.recipient.address, True)
    yield payment
    world.anvil.set_reverting(payment.recipient.address, False)


def cancel(world: World, payment: Payment) -> None:
    world.checker.observe_transfer(payment, world.cluster.backend.ask("transfer", "cancel", payment.request_id))


def request_retry(world: World, payment: Payment) -> str:
    wait_for(world, payment, "is reported as unpaid", lambda status: status["state"] == "unknown")
    world.cluster.backend.ask("transfer", "retry", payment.request_id, "--note", "unpaid on the chain")
    return str(wait_for(world, payment, "has a retry", lambda status: status["retry_id"])["retry_id"])


def approve(payment: Payment, request_id: str, *approvers: Party) -> None:
    for approver in approvers:
        payment.approvers.add(approver.name)
        approver.run("approve", request_id, "--yes", allow=(WAITING,))


def pay_under_new_key(world: World, closed: Payment) -> None:
    """Follows the next step of a closed transfer. The recipient is paid once unless the old key pays too."""
    payments.pay(world, closed.wallet, closed.recipient, closed.coins)


def has_ended(status: Json) -> bool:
    return status["state"] in ("final", *CLOSED_STATES)


def wait_for_next_round(world: World, payment: Payment) -> None:
    wait_for(world, payment, "is in round 1", lambda status: status["round"] == 1 and status["state"] != "unknown")


def wait_until_closed(world: World, payment: Payment, state: str) -> None:
    status = wait_for(world, payment, "is closed", lambda it: has_ended(it) and it["vouched_by"] != "coordinator")
    if status["state"] != state:
        raise Fault("closed", f"{payment} must be {state}, but is {status['state']} in round {status['round']}")
    world.repeatable.append(payment)


def wait_until_settled(world: World, payment: Payment) -> None:
    """Waits until a transfer is `final` if the chain has paid it, and otherwise closed or waiting for approvals."""
    was_paid = bool(payment.mined)

    def is_settled(status: Json) -> bool:
        if was_paid and status["unknown_reason"] == "reported_unpaid":
            raise Fault("settled", f"{payment} is reported as unpaid, but {min(payment.mined)} pays it")
        world.checker.check_final(payment, status)
        # One node's word does not close a transfer again, and the other that closed it may have been restored.
        must_close = payment.closed_as and world.is_known_to_all(payment)
        may_wait = payment.coins >= LARGE_COINS and not (payment.mined or must_close)
        return has_ended(status) or (may_wait and status["state"] == "waiting")

    wait_for(world, payment, "has the state that the chain shows", is_settled)


def wait_for(world: World, payment: Payment, expected: str, condition: Callable[[Json], object]) -> Json:
    """Returns the first status that meets the condition. The checker sees every status and block until then."""
    status: Json = {}

    def is_met() -> object:
        nonlocal status
        status = payments.read_transfer(world, payment).body
        payments.observe(world)
        return "state" in status and condition(status)

    if not poll(is_met):
        found = {key: status[key] for key in ("error", "state", "vouched_by", "detail") if key in status}
        raise Fault("liveness", f"timed out waiting until {payment} {expected}: {found}")
    return status
