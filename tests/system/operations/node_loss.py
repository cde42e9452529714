"""Strict transfers while nodes are killed, lost and replaced."""

from model import LARGE_COINS, RELAYED, Payment
from operations import backups, keys, load, payments, recovery, transfers
from world import World


def outlast_each_node(world: World) -> None:
    """With a spare node, transfers are paid and closed without any one node, and after its replacement."""
    lost = world.rng.choice(list(world.cluster.nodes))
    approved_late = world.new_payment(RELAYED, LARGE_COINS)
    payments.submit(world, approved_late)

    with load.sending(world) as sent:
        for host in world.cluster.nodes.values():
            load.wait_for_payments(world, sent)
            host.kill()
            load.wait_for_payments(world, sent)
            recovery.wait_until_healed(world)
        keys.lose_node(world, lost)
        load.wait_for_payments(world, sent)
    for payment in sent:
        load.wait_until_final(world, payment)

    cancelled = world.new_payment(RELAYED, LARGE_COINS)
    payments.submit(world, cancelled)
    _close(world, cancelled)

    _replace(world, lost)
    transfers.approve(approved_late, str(approved_late.request_id), *world.quorum())
    load.wait_until_final(world, approved_late)
    payments.pay_in_time(world, RELAYED)


def restart_each_node(world: World) -> None:
    """Every transfer is paid, although the nodes that it needs are restarted under load."""
    with load.sending(world) as sent:
        for host in world.cluster.nodes.values():
            load.wait_for_payments(world, sent)
            host.kill()
            recovery.wait_until_healed(world)
        load.wait_for_payments(world, sent)
    for payment in sent:
        load.wait_until_final(world, payment)


def replace_without_spare(world: World) -> None:
    """Transfers wait for a lost node and name it. The others close them, before and after its replacement."""
    lost = world.rng.choice(list(world.cluster.nodes))
    with load.sending(world) as sent:
        load.wait_for_payments(world, sent)
        keys.lose_node(world, lost)

    # These may have an attempt, whose round only observers can end.
    with transfers.observing(world):
        for payment in sent:
            if not payment.mined:
                transfers.cancel(world, payment)
        for payment in sent:
            transfers.wait_until_settled(world, payment)

    closed_before = _send_waiting(world, lost)
    closed_after = _send_waiting(world, lost)
    _close(world, closed_before)

    _replace(world, lost)
    _wait_until_named(world, closed_after, f"node {lost} is retired")
    _close(world, closed_after)


def restore_without_spare(world: World) -> None:
    """A transfer that a restored node never acknowledges gets no attempt, and the others close it."""
    node = min(world.cluster.nodes)
    backups.restore_nodes(world, [node], backups.back_up(world))
    payment = _send_waiting(world, node)
    recovery.start_and_probe(world, [node])
    recovery.recover(world, [node])
    _wait_until_named(world, payment, f"node {node} was restored")
    _close(world, payment)


def _replace(world: World, lost: int) -> None:
    new = keys.enroll(world)
    recovery.wait_until_healed(world)
    keys.replace_node(world, lost, new)


def _send_waiting(world: World, node: int) -> Payment:
    payment = world.new_payment(RELAYED)
    payments.submit(world, payment)
    _wait_until_named(world, payment, f"node {node} is offline")
    return payment


def _wait_until_named(world: World, payment: Payment, obstacle: str) -> None:
    transfers.wait_for(
        world,
        payment,
        f"waits without an attempt, because {obstacle}",
        lambda it: it["state"] == "waiting" and obstacle in str(it["reasons"]) and not it["attempts"],
    )


def _close(world: World, payment: Payment) -> None:
    transfers.cancel(world, payment)
    transfers.wait_until_closed(world, payment, "void")
