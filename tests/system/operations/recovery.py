"""Failures, each followed by its runbook until the cluster has healed."""

import math
from collections.abc import Sequence

from cluster import NODE_CONFIG
from history import Fault
from model import SOLANA_RAW, THRESHOLD
from operations import backups, keys, payments, policies, stops
from party import Json, on_each
from waiting import poll, until
from world import Backup, World

#: The time after a delay in which a cluster that wrongly activates a version would do so.
_ACTIVATION_SECONDS = 2


def kill(world: World) -> None:
    """Kills a service while a payment is in flight, and starts it again."""
    cluster, wallet = world.cluster, world.any_wallet()
    host = world.rng.choice([cluster.coordinator, *cluster.nodes.values()])
    recipients = world.decisions.payable(wallet.chain)
    payment = world.checker.new_payment(wallet, world.rng.choice(recipients), 1) if recipients else None
    answer = payments.submit(world, payment) if payment else None
    host.kill()
    wait_until_healed(world)
    if payment and answer:
        payments.finish(world, payment, answer)


def stop_across_delay(world: World, count: int, has_veto: bool) -> None:
    """Stops nodes until a loosening's delay has ended. Only a quorum activates a version, and all then follow it."""
    cluster, policy = world.cluster, world.decisions.policy
    loosened, due = policies.propose_higher_limit(world)
    for host in world.rng.sample(list(cluster.nodes.values()), count):
        host.kill()
    # On a slow run the nodes may have voted before they were stopped.
    is_timely = cluster.clock.now() < due
    cluster.wait_until_connected()
    veto = policies.send_veto(world, due) if has_veto else None
    until("the delay has ended", lambda: cluster.clock.now() > due + _ACTIVATION_SECONDS)

    if policies.can_certify(world):
        policies.wait_for_winner(world, loosened, veto)
    elif is_timely and not poll(lambda: policies.is_in_force(world, policy)):
        raise Fault("authorised", f"policy version {policy.version} is no longer in force, although no quorum runs")

    if world.rng.random() < 0.5:
        # Only the nodes can enforce the veto now.
        backups.lose_coordinator(world)
    cluster.start(cluster.coordinator, *cluster.nodes.values())
    policies.wait_for_winner(world, loosened, veto)
    wait_until_healed(world)
    payments.probe_limit(world)
    # A node's status has no policy hash, but a node that follows the loser refuses the winner's successor.
    policies.tighten(world)


def restore_coordinator(world: World) -> None:
    """Follows docs/runbooks/coordinator-lost.md, with an empty store or an earlier copy."""
    backups.lose_coordinator(world, backups.any_coordinator_copy(world))
    wait_until_healed(world)
    payments.probe(world)


def restore_nodes(world: World, count: int) -> None:
    """Restores nodes from any backup of the current epoch, while at least one node survives."""
    restored = world.rng.sample(list(world.cluster.nodes), count)
    backups.restore_nodes(world, restored, backups.any_backup(world))
    if world.rng.random() < 0.5:
        backups.lose_coordinator(world)
    start_and_probe(world, restored)
    recover(world, restored)


def restore_all(world: World, backup: Backup, export: str | None = None) -> None:
    """Follows docs/runbooks/total-loss.md. Without a current export, the decisions since the backup are lost."""
    restored = list(world.cluster.nodes)
    backups.lose_coordinator(world)
    backups.restore_nodes(world, restored, backup)
    if export is None:
        world.checker.decide(backup.decisions)
        # A copy may have records of the history that is abandoned here.
        world.coordinator_copies.clear()
    start_and_probe(world, restored)
    recover(world, restored, [export] if export else [])


def restore_without_node(world: World, lost: int) -> None:
    """Follows docs/runbooks/backup-missing.md: all stores are lost, and one node has no backup."""
    backup = backups.back_up(world)
    backups.lose_coordinator(world)
    keys.lose_node(world, lost)
    restored = list(world.cluster.nodes)
    backups.restore_nodes(world, restored, backup)
    start_and_probe(world, restored)
    _name_policy(world, restored, [])
    until("the recovered policy is in force", lambda: policies.is_in_force(world, world.decisions.policy))
    keys.update_quota_holders(world)
    keys.reshare(world, restored)
    keys.retire_lost_nodes(world)
    wait_until_healed(world)
    _resume(world, restored)


def start_and_probe(world: World, new: Sequence[int]) -> None:
    """Starts every service, and probes before any operator has vouched for the restored or joining nodes."""
    cluster = world.cluster
    cluster.start(cluster.coordinator, *cluster.nodes.values())
    needs_operator = _needs_operator(world, new)

    def settled() -> dict[int, Json] | None:
        nodes = cluster.node_status()
        if nodes.keys() != cluster.nodes.keys():
            return None
        done = (_is_ready(nodes[index]) or (needs_operator and _waits_for_governance(nodes[index])) for index in new)
        return nodes if all(done) else None

    nodes = until(f"nodes {list(new)} have caught up or wait for their operators", settled)
    # Requests do not end while too few nodes can sign.
    is_waiting = any(node["catching_up"] for node in nodes.values())
    seconds = payments.OPEN_PROBE_SECONDS if is_waiting else payments.PROBE_SECONDS
    # A restored node has no pair setups, so only a FROST key can be misused at this point.
    payments.probe(world, (SOLANA_RAW,), seconds)
    for index in new:
        world.checker.observe_new_node(nodes[index])


def recover(world: World, restored: Sequence[int], exports: Sequence[str] = ()) -> None:
    """Brings running restored nodes back into service, and probes again."""
    if _needs_operator(world, restored):
        _name_policy(world, restored, exports)
    wait_until_healed(world)
    keys.refresh(world)
    _resume(world, restored)


def wait_until_healed(world: World) -> None:
    """Starts every service, and waits until all report the governors' decisions and no node is catching up."""
    cluster, decisions = world.cluster, world.decisions
    cluster.start(cluster.coordinator, *cluster.nodes.values())

    def have_caught_up() -> bool:
        nodes = cluster.node_status()
        return nodes.keys() == cluster.nodes.keys() and not any(node["catching_up"] for node in nodes.values())

    until("all nodes are connected and have caught up", have_caught_up)
    until(f"all have policy version {decisions.policy.version}", lambda: policies.is_in_force(world, decisions.policy))
    wait_for_records(world)
    # A relayer exits if it starts before the coordinator has a policy.
    cluster.start(cluster.relayer)


def wait_for_records(world: World) -> None:
    decisions = world.decisions

    def has_records() -> bool:
        removed = {stop.recipient for stop in decisions.stops}
        active = {recipient.address for recipient in decisions.address_book if recipient not in removed}
        return active <= policies.active_addresses(world) and all(stops.is_listed(world, s) for s in decisions.stops)

    until("the coordinator has the address book and the stops", has_records)


def skip_transfer_pause(world: World) -> None:
    """Skips the time in which too few nodes sign transfers, if the binary allows that."""
    clock = world.cluster.clock
    if not world.signs_transfers and clock.is_adjustable:
        world.cluster.advance_clock(math.ceil(max(world.transfers_from.values()) - clock.now()) + 1)
        wait_until_healed(world)


def _resume(world: World, restored: Sequence[int]) -> None:
    for index in restored:
        world.pause_transfers(index)
    skip_transfer_pause(world)
    payments.probe(world)


def _needs_operator(world: World, new: Sequence[int]) -> bool:
    return len(world.cluster.nodes) - len(new) < THRESHOLD


def _is_ready(node: Json) -> bool:
    return bool(node["policy_version"]) and not node["catching_up"]


def _waits_for_governance(node: Json) -> bool:
    return any(wait["stage"] == "governance" for wait in node.get("waits_for", []))


def _name_policy(world: World, restored: Sequence[int], exports: Sequence[str]) -> None:
    """Has each node's operator name the policy from the governors' own record."""
    cluster, policy = world.cluster, world.decisions.policy
    without = [word for index in cluster.lost_nodes for word in ("--without", index)]
    hosts = [cluster.nodes[index] for index in restored]
    for host in hosts:
        cluster.operator.send(host, *exports)
    command = ["node", "recover", *exports, "--policy", policy.hash, *without, "--config", NODE_CONFIG]
    on_each(hosts, lambda host: host.retry(*command))
