"""Restores of the coordinator that make it forget the outcome of a transfer. Every party is honest."""

from model import RELAYED
from operations import backups, payments, recovery, transfers
from party import Json
from world import World

#: The lifetime of a repeated transfer, which must suffice for the relayer's first attempt.
_REPETITION_SECONDS = 8


def forget_failure(world: World) -> None:
    """A failed transfer stays unpaid after a restore of a copy in which it is still open."""
    with transfers.observing(world), transfers.reverted(world) as payment:
        transfers.wait_for_next_round(world, payment)
        copy = backups.copy_coordinator(world)
        transfers.cancel(world, payment)
        transfers.wait_until_closed(world, payment, "failed")
    transfers.pay_under_new_key(world, payment)
    backups.lose_coordinator(world, copy)
    recovery.wait_until_healed(world)
    transfers.wait_until_closed(world, payment, "failed")
    payments.pay_in_time(world, RELAYED)


def forget_paid_round(world: World) -> None:
    """A paid transfer does not fail when it is cancelled at a coordinator that knows only its reverted round."""
    cluster = world.cluster
    with transfers.observing(world), transfers.reverted(world) as payment:
        transfers.wait_for_next_round(world, payment)
        snapshot = backups.snapshot_coordinator(world)
    payments.finish(world, payment, payments.read_transfer(world, payment))
    # The cancellation must arrive before the relayer tells the coordinator about the paid round.
    cluster.relayer.kill()
    backups.lose_coordinator(world, snapshot)
    cluster.start(cluster.coordinator)
    cluster.wait_until_connected()
    transfers.cancel(world, payment)
    transfers.wait_for(world, payment, "has settled", _has_settled)
    recovery.wait_until_healed(world)
    payments.pay_in_time(world, RELAYED)
    payments.read_transfer(world, payment)


def repeat_forgotten(world: World) -> None:
    """Repeating a paid transfer that the coordinator has forgotten does not delay the wallet's next transfer."""
    copy = backups.copy_coordinator(world)
    payment = payments.pay_in_time(world, RELAYED)
    backups.lose_coordinator(world, copy)
    recovery.wait_until_healed(world)
    payments.submit(world, payment)
    transfers.wait_for(world, payment, "has settled or has an attempt", lambda it: _has_settled(it) or it["attempts"])
    payments.pay_in_time(world, RELAYED)


def repeat_with_signer_down(world: World) -> None:
    """A repetition of a paid transfer does not fail when it expires, even if only one running node knows its key."""
    cluster = world.cluster
    absent, signer, _ = world.rng.sample(list(cluster.nodes.values()), 3)
    copy = backups.copy_coordinator(world)
    absent.kill()
    payment = payments.pay_in_time(world, RELAYED)
    backups.lose_coordinator(world, copy)
    # If the repetition takes a nonce, the relayer cancels it and the observer confirms that.
    _restart_relayer(world, cancel_after="1s")
    signer.kill()
    with transfers.observing(world):
        payments.submit(world, payment, "--valid-for", _REPETITION_SECONDS)
        expired = cluster.clock.now() + _REPETITION_SECONDS
        transfers.wait_for(world, payment, "has expired", lambda it: cluster.clock.now() > expired and _has_settled(it))
    _restart_relayer(world, cancel_after=None)
    payments.pay_in_time(world, RELAYED)
    payments.read_transfer(world, payment)


def _has_settled(status: Json) -> bool:
    """Returns whether a transfer has ended, or the coordinator states why it cannot close it."""
    return transfers.has_ended(status) or status.get("unknown_reason") not in (None, "", "closing")


def _restart_relayer(world: World, cancel_after: str | None) -> None:
    world.cluster.relayer.kill()
    world.cluster.configure_relayer(world.cluster.relayer, world.anvil.url, cancel_after)
    recovery.wait_until_healed(world)
