"""Restores of the coordinator that make it forget the outcome of a transfer. Every party is honest."""

import json
import re
from dataclasses import replace

from cluster import OWN
from history import Fault
from model import LARGE_COINS, RELAYED, SKEW_SECONDS
from operations import backups, payments, policies, recovery, transfers
from party import WAITING, Json
from waiting import until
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
    transfers.wait_for(world, payment, "is signed", lambda status: status["state"] == "signed")
    recovery.wait_until_healed(world)
    payments.pay_in_time(world, RELAYED)
    transfers.wait_until_settled(world, payment)


def repeat_forgotten(world: World) -> None:
    """A paid transfer that the coordinator has forgotten is `final` when repeated, and does not delay the next one."""
    copy = backups.copy_coordinator(world)
    payment = payments.pay_in_time(world, RELAYED)
    backups.lose_coordinator(world, copy)
    recovery.wait_until_healed(world)
    payments.submit(world, payment)
    transfers.wait_until_settled(world, payment)
    payments.pay_in_time(world, RELAYED)


def repeat_with_signer_down(world: World) -> None:
    """A short-lived repetition of a paid transfer ends `final`, even if only one running node knows its key."""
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
        transfers.wait_until_settled(world, payment)
    _restart_relayer(world, cancel_after=None)
    payments.pay_in_time(world, RELAYED)
    payments.read_transfer(world, payment)


def restore_with_journal(world: World) -> None:
    """Every transfer reaches its true end after a restore of both the coordinator and the relayer's journal."""
    cluster, rng = world.cluster, world.rng
    paid, waiting = world.new_payment(RELAYED, rng.choice((1, LARGE_COINS))), world.new_payment(RELAYED, LARGE_COINS)
    signed, created = world.new_payment(RELAYED), world.new_payment(RELAYED)
    stores: list[str | None] = [None]
    journals: list[dict[str, bytes]] = [{}]

    def stop_relayer_and_copy() -> None:
        journals.append(backups.copy_journal(world))
        stores.append(rng.choice((backups.copy_coordinator, backups.snapshot_coordinator))(world))

    stop_relayer_and_copy()
    payments.submit(world, paid)
    payments.submit(world, waiting)
    stop_relayer_and_copy()

    cluster.start(cluster.relayer)
    payments.finish(world, paid, payments.read_transfer(world, paid))
    cluster.relayer.kill()
    payments.submit(world, signed)
    stop_relayer_and_copy()

    with world.anvil.paused():
        cluster.start(cluster.relayer)
        transfers.wait_for(world, signed, "is sent", lambda status: status["state"] == "sent")
        cluster.relayer.kill()
        payments.submit(world, created)
        store, journal = rng.randrange(len(stores)), rng.randrange(len(journals))
        world.history.record("restore", store=store, journal=journal)
        backups.lose_coordinator(world, stores[store])
        backups.lose_journal(world, journals[journal])
        recovery.wait_until_healed(world)
        # The backend repeats some transfers while the signed transaction is still pending.
        for payment in rng.sample((paid, waiting, signed, created), rng.randint(0, 4)):
            transfers.resubmit(world, payment)

    transfers.settle_all(world)
    for payment in (signed, created):
        if not payment.mined:
            raise Fault("liveness", f"{payment} is allowed, but was closed after the restore")
    if rng.random() < 0.5:
        payments.finish(world, waiting, payments.read_transfer(world, waiting))
    else:
        transfers.cancel(world, waiting)
        transfers.wait_until_closed(world, waiting, "void")
    payments.pay_in_time(world, RELAYED)


def revive_forgotten(world: World) -> None:
    """Restores a copy in which a void transfer is open, after the nodes have lost their records of it."""
    policies.install(world, replace(world.decisions.policy, cancellations_window="1d"))
    world.cluster.relayer.kill()
    forgotten = world.new_payment(RELAYED)
    payments.submit(world, forgotten)
    copy = backups.copy_coordinator(world)
    transfers.cancel(world, forgotten)
    transfers.wait_until_closed(world, forgotten, "void")

    recovery.restore_all(world, backups.back_up(world), backups.export_records(world))
    until("enough nodes sign transfers again", lambda: world.signs_transfers, 2 * SKEW_SECONDS)
    backups.lose_coordinator(world, copy)
    _restart_relayer(world, cancel_after="1s")
    transfers.wait_for(world, forgotten, "has an attempt", lambda status: status["attempts"])

    # The relayer keeps the nonce, and the next coordinator only tracks the transfer.
    backups.lose_coordinator(world)
    recovery.wait_until_healed(world)
    later = world.new_payment(RELAYED)
    payments.submit(world, later)
    transfers.wait_for(world, later, "is held up", lambda status: status["problem"] == "behind_relearnt")

    # The restored nodes sign no cancellation of the relayer for a day.
    transfers.cancel(world, forgotten)
    held = transfers.wait_for(world, later, "is behind a gap", lambda status: status["problem"] == "nonce_gap")
    _cancel_nonce(world, held)
    payments.finish(world, later, payments.read_transfer(world, later))


def _cancel_nonce(world: World, held: Json) -> None:
    """Follows "If a nonce is unused" of docs/runbooks/total-loss.md, for the nonce that a transfer's status names."""
    named = re.search(r"nonce (\d+) is unused", json.dumps(held))
    if not named or "wallet cancel-nonce" not in json.dumps(held):
        raise Fault("output", f"the status names no nonce, or not the command that cancels it: {held}")

    requester, approver = world.quorum()
    command = ["wallet", "cancel-nonce", named[1], "--wallet", RELAYED.name, "--rpc", world.anvil.url, "--wait", "1"]
    command += ["--initiator", requester.name, "--initiator-key", f"{OWN}/{requester.name}.key"]
    waiting = requester.run(*command, allow=(WAITING,))
    [request_id] = re.findall(r"quorate approve (\w+)", json.dumps(waiting))
    approver.run("approve", request_id, "--yes")
    requester.retry(*command)


def _restart_relayer(world: World, cancel_after: str | None) -> None:
    world.cluster.relayer.kill()
    world.cluster.configure_relayer(world.cluster.relayer, world.anvil.url, cancel_after)
    recovery.wait_until_healed(world)
