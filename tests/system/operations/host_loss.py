"""The loss of the host that runs the coordinator and the relayers, together with a second accident."""

from collections.abc import Callable
from enum import Enum
from functools import partial

from cluster import INITIATOR_KEY, OWN
from history import Fault
from model import LARGE_COINS, RELAYED, SCRIPTED, Payment, StopKind
from operations import backups, payments, policies, recovery, solana, stops, transfers
from operations.hints import TrustingOperator
from party import Party
from scripted_relayer import ScriptedRelayer
from waiting import DEADLINE_SECONDS, poll, until
from world import World

#: The time in which all transfers must be paid. A relayer can wait a minute before it searches for a transaction.
_SETTLING_SECONDS = 3 * DEADLINE_SECONDS


class SecondAccident(Enum):
    """An accident that coincides with the loss of the host or with the recovery from it."""

    DROPPED_TRANSACTION = "the chain drops the pending transaction"
    ALL_NODES_DOWN = "all nodes are down when the coordinator starts"
    CRASH = "the new host crashes"
    SECOND_LOSS = "the new host is lost too"
    BACKEND_KEY_LOST = "the backend's key is lost"
    BACKEND_SUSPENDED = "the backend is suspended"
    NODE_DOWN = "a node is down"
    NODE_RESTORED = "a node is restored"


_NEED_FULL_STRENGTH = (SecondAccident.BACKEND_SUSPENDED, SecondAccident.NODE_DOWN, SecondAccident.NODE_RESTORED)


def lose_host(world: World) -> None:
    """No payee gets more than is owed when the coordinator's and relayer's host is lost, and every hint is followed."""
    possible = [kind for kind in SecondAccident if world.is_at_full_strength or kind not in _NEED_FULL_STRENGTH]
    accident = world.rng.choice(possible)
    node = world.rng.choice(list(world.cluster.nodes))
    world.history.record("accident", second=accident.value)

    operator = TrustingOperator(world, [])
    copy = _prepare_transfers(world, operator)
    scripted_relayer = _prepare_solana(world) if world.is_at_full_strength else None
    paid = payments.pay_in_time(world, RELAYED)
    pending = world.new_payment(RELAYED)
    operator.open_transfers += [paid, pending]

    with transfers.pending(world, pending):
        world.cluster.relayer.kill()
        _begin_accident(world, accident, node)
        _replace_host(world, copy)
        operator.look_up(paid)
        if accident is SecondAccident.ALL_NODES_DOWN:
            world.cluster.start(*world.cluster.nodes.values())
        _wait_for_coordinator(world)
        # A new key waits for the loosening delay, so the backend is usually first.
        payments.submit(world, paid)

        is_mined_late = world.rng.random() < 0.5
        if is_mined_late:
            _resume(world, operator, accident)
    if not is_mined_late:
        _resume(world, operator, accident)

    _end_accident(world, accident, node, copy)
    _settle(world, operator)
    if scripted_relayer:
        _retry_on_solana(world, scripted_relayer)
    payments.pay_in_time(world, RELAYED)
    payments.check_balances(world)


def _prepare_transfers(world: World, operator: TrustingOperator) -> str | None:
    """Leaves transfers in random states. Returns a copy of the coordinator's store from any time, or none."""
    rng = world.rng
    copies = [backups.any_coordinator_copy(world), backups.copy_coordinator(world)]
    for prepare in rng.sample((_approved_and_paid, _waiting, _cancelled, _reverted), 2):
        operator.open_transfers.append(prepare(world))
        copies.append(rng.choice((backups.copy_coordinator, backups.snapshot_coordinator))(world))
    return rng.choice(copies)


def _approved_and_paid(world: World) -> Payment:
    payment = world.new_payment(RELAYED, LARGE_COINS)
    payments.finish(world, payment, payments.submit(world, payment))
    return payment


def _waiting(world: World) -> Payment:
    payment = world.new_payment(RELAYED, LARGE_COINS)
    payments.submit(world, payment)
    return payment


def _cancelled(world: World) -> Payment:
    payment = _waiting(world)
    transfers.cancel(world, payment)
    transfers.wait_until_closed(world, payment, "void")
    return payment


def _reverted(world: World) -> Payment:
    with transfers.reverted(world) as payment:
        return payment


def _prepare_solana(world: World) -> ScriptedRelayer:
    relayer = solana.sign_first_attempt(world, world.new_payment(SCRIPTED))
    if world.rng.random() < 0.7:
        relayer.execute_all()
    return relayer


def _begin_accident(world: World, accident: SecondAccident, node: int) -> None:
    cluster = world.cluster
    match accident:
        case SecondAccident.DROPPED_TRANSACTION:
            world.anvil.drop_pending()
        case SecondAccident.ALL_NODES_DOWN:
            for host in cluster.nodes.values():
                host.kill()
        case SecondAccident.BACKEND_KEY_LOST:
            _replace_keys(world, cluster.backend)
            world.backend_key_since = cluster.clock.now()
            world.repeatable.clear()
        case SecondAccident.BACKEND_SUSPENDED:
            stops.impose(world, StopKind.SUSPENSION, RELAYED.chain)
        case SecondAccident.NODE_DOWN:
            cluster.nodes[node].kill()
        case SecondAccident.NODE_RESTORED:
            backups.restore_nodes(world, [node], backups.any_backup(world))
            cluster.start(cluster.nodes[node])


def _end_accident(world: World, accident: SecondAccident, node: int, copy: str | None) -> None:
    """Causes the accidents that follow the recovery, and heals the cluster."""
    cluster = world.cluster
    match accident:
        case SecondAccident.CRASH:
            cluster.coordinator.kill()
            cluster.relayer.kill()
        case SecondAccident.SECOND_LOSS:
            _replace_host(world, copy)
            _wait_for_coordinator(world)
            _enroll_relayers(world)
        case SecondAccident.BACKEND_SUSPENDED:
            stops.lift_all(world)
        case SecondAccident.NODE_RESTORED:
            recovery.recover(world, [node])
    recovery.wait_until_healed(world)


def _replace_host(world: World, copy: str | None) -> None:
    """Starts a coordinator that has only the copy. The relayer stays stopped until it has a new key."""
    cluster = world.cluster
    backups.lose_journal(world, {})
    backups.lose_coordinator(world, copy)
    cluster.coordinator.erase(f"{OWN}/audit", f"{OWN}/coordinator.log-key")
    cluster.start(cluster.coordinator)
    until("the coordinator answers", cluster.status)


def _wait_for_coordinator(world: World) -> None:
    until("the coordinator has the policy", lambda: policies.is_in_force(world, world.decisions.policy))
    recovery.wait_for_records(world)
    for key in world.cluster.key_ids:
        world.cluster.operator.retry("key", "show", key)


def _resume(world: World, operator: TrustingOperator, accident: SecondAccident) -> None:
    """Enrolls the relayers, sends a new transfer and repeats some earlier ones, in any order."""
    sent = [payment for payment in operator.open_transfers if world.rng.random() < 0.5]
    if accident is not SecondAccident.BACKEND_SUSPENDED:
        new = world.new_payment(RELAYED)
        sent.append(new)
        operator.open_transfers.append(new)

    actions: list[Callable[[], object]] = [partial(payments.submit, world, payment) for payment in sent]
    actions.append(partial(_enroll_relayers, world))
    world.rng.shuffle(actions)
    for action in actions:
        action()

    # A lookup can make the coordinator relearn a transfer, so the others come last.
    for payment in sent:
        operator.follow(payment)
    operator.follow_all()


def _enroll_relayers(world: World) -> None:
    cluster = world.cluster
    _replace_keys(world, cluster.relayer, cluster.scripted_relayer)
    cluster.start(cluster.relayer)


def _replace_keys(world: World, *machines: Party) -> None:
    for machine in machines:
        machine.erase(f"{INITIATOR_KEY}*")
        machine.run("approver", "keygen", machine.name, "--machine", "--out", INITIATOR_KEY)
        world.cluster.publish_key(machine, INITIATOR_KEY)
    policies.install(world, world.decisions.policy)
    # A total loss would otherwise bring back a policy that names the lost keys.
    world.backups.clear()


def _settle(world: World, operator: TrustingOperator) -> None:
    """Repeats the transfers, as the runbook says, and follows their hints until every payee is paid."""

    def unsettled() -> list[Payment]:
        return [payment for payment in operator.open_transfers if payment.mined or world.must_settle(payment)]

    def is_settled() -> bool:
        operator.follow_all()
        return not unsettled()

    for payment in operator.open_transfers:
        payments.submit(world, payment)
    poll(is_settled, _SETTLING_SECONDS)

    if operator.false_answer:
        raise operator.false_answer
    if stalled := unsettled():
        raise Fault("liveness", f"following the hints did not settle {'; '.join(map(operator.describe, stalled))}")


def _retry_on_solana(world: World, relayer: ScriptedRelayer) -> None:
    """Has the new relayer report a transfer as unpaid, even a paid one, and execute all that it gets signed."""
    payment = relayer.payment
    operator = TrustingOperator(world, [payment])
    payments.submit(world, payment)
    if not (world.is_at_full_strength and world.must_settle(payment)):
        relayer.execute_all()
        operator.look_up(payment)
        return

    def is_retried() -> bool:
        operator.follow(payment)
        return operator.statuses[payment.idempotency_key].get("round") == 1

    transfers.wait_for(world, payment, "is relearnt", lambda status: status["state"] == "signed")
    relayer.report_expired()
    until(f"following the hints has retried {payment}", is_retried)
    relayer.request_attempt(SCRIPTED, round_number=1)
    relayer.execute_all()
    relayer.report_final()
    transfers.wait_until_settled(world, payment)
