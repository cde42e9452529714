"""Random steps. Each starts and ends with a healed cluster, so they can run in any order."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from chain import Chain
from model import QUORUM, THRESHOLD
from operations import (
    backups,
    budgets,
    failover,
    host_loss,
    json_rpc,
    keys,
    payments,
    policies,
    recovery,
    rollbacks,
    solana,
    stops,
    transfers,
)
from world import World


@dataclass(frozen=True)
class Step:
    """An operation, with its relative frequency and its precondition."""

    name: str
    weight: int
    run: Callable[[World], object]
    is_possible: Callable[[World], object] = lambda _: True


def take(world: World, steps: Sequence[Step]) -> None:
    possible = [step for step in steps if step.is_possible(world)]
    step = world.rng.choices(possible, [step.weight for step in possible])[0]
    world.history.record("operation", name=step.name)
    step.run(world)


def noise(world: World, count: int = 2) -> None:
    """Takes steps that leave no stop behind and do not change the members, keys or governors."""
    for _ in range(count):
        take(world, NOISE)


def _pay_with_receipt(world: World) -> None:
    if payment := payments.pay_any(world):
        payments.check_receipt(world, payment, world.cluster.backend)
        payments.check_status(world, payment)


def _stop_and_lift(world: World) -> None:
    if stop := stops.impose_any(world, on_hosts=False):
        stops.lift(world, stop)


def _resend(world: World) -> None:
    stop = world.rng.choice(world.decisions.stops + world.decisions.ended_stops)
    stops.resend(world, stop, on_hosts=world.rng.random() < 0.5)


def _replace_governors(world: World) -> None:
    stops.lift_freezes(world)
    policies.replace_governors(world, world.rng.sample(world.decisions.policy.governors, world.rng.randint(1, 2)))


def _stop_across_delay(world: World) -> None:
    recovery.stop_across_delay(world, world.rng.randint(1, len(world.cluster.nodes)), has_veto=world.rng.random() < 0.6)


def _forge_next_version(world: World) -> None:
    policies.forge(world, world.decisions.policy)
    payments.probe(world)


def _forge_during_restore(world: World) -> None:
    restore_under_forgery(world, world.rng.randint(1, len(world.cluster.nodes)))


def restore_under_forgery(world: World, count: int) -> None:
    """Restores nodes beside an empty coordinator. Removed founders sign a version 1 before the survivors return."""
    cluster = world.cluster
    restored = world.rng.sample(list(cluster.nodes), count)
    backup = backups.any_backup(world) if count < len(cluster.nodes) else backups.back_up(world)
    backups.lose_coordinator(world)
    backups.restore_nodes(world, restored, backup)
    forge_in_isolation(world, restored)
    recovery.recover(world, restored)


def forge_in_isolation(world: World, new: list[int]) -> None:
    """Shows a forged version 1 to restored or joining nodes while only they and the coordinator run."""
    cluster = world.cluster
    for host in cluster.nodes.values():
        host.kill()
    cluster.start(cluster.coordinator, *(cluster.nodes[index] for index in new))
    cluster.wait_until_connected()
    policies.forge(world)
    recovery.start_and_probe(world, new)


def _total_loss(world: World) -> None:
    export = backups.export_records(world) if world.rng.random() < 0.5 else None
    recovery.restore_all(world, backups.any_backup(world), export)


def _replace_node(world: World) -> None:
    lost = world.rng.choice(list(world.cluster.nodes))
    keys.lose_node(world, lost)
    new = keys.enroll(world)
    recovery.start_and_probe(world, [new])
    recovery.wait_until_healed(world)
    keys.replace_node(world, lost, new)
    recovery.skip_transfer_pause(world)


def _restore_without_node(world: World) -> None:
    recovery.restore_without_node(world, world.rng.choice(list(world.cluster.nodes)))


def _has_forgers(world: World) -> bool:
    return len(policies.removed_founders(world)) >= QUORUM


def _has_founding_nodes(world: World) -> bool:
    # Transfers need a majority of the founding nodes for ten minutes after a change, so a cluster loses only one.
    return not world.cluster.lost_nodes


def _can_pay(world: World) -> bool:
    return bool(world.decisions.payable(Chain.ETHEREUM))


def _can_transfer(world: World) -> bool:
    return _can_pay(world) and world.signs_transfers


def _is_at_full_strength(world: World) -> bool:
    return world.is_at_full_strength


NOISE = (
    Step("pay", 8, payments.pay_any),
    Step("repeat", 3, payments.repeat, lambda world: world.repeatable),
    Step("tighten", 2, policies.tighten),
    Step("loosen", 2, policies.loosen),
    Step("add a recipient", 1, policies.add_recipient),
    Step("stop and lift", 2, _stop_and_lift),
    Step("kill", 3, recovery.kill),
    Step("back up", 3, backups.back_up),
    Step("copy the coordinator", 2, backups.copy_coordinator),
)

ALL = (
    *NOISE,
    Step("pay with a receipt", 4, _pay_with_receipt),
    Step("spend the budget", 10, budgets.spend),
    Step("veto", 1, policies.veto),
    Step("stop nodes across a delay", 4, _stop_across_delay),
    Step("stop", 4, lambda world: stops.impose_any(world, on_hosts=world.rng.random() < 0.5)),
    Step(
        "lift",
        6,
        lambda world: stops.lift(world, world.rng.choice(world.decisions.stops)),
        lambda world: world.decisions.stops,
    ),
    Step("resend", 3, _resend, lambda world: world.decisions.stops + world.decisions.ended_stops),
    Step("replace governors", 2, _replace_governors),
    Step("forge the next version", 1, _forge_next_version, _has_forgers),
    Step("forge during a restore", 2, _forge_during_restore, _has_forgers),
    Step("refresh", 1, keys.refresh),
    Step("restore the coordinator", 3, recovery.restore_coordinator),
    Step("restore one node", 2, lambda world: recovery.restore_nodes(world, 1)),
    Step(
        "restore two nodes",
        2,
        lambda world: recovery.restore_nodes(world, 2),
        lambda world: len(world.cluster.nodes) > THRESHOLD,
    ),
    Step("total loss", 2, _total_loss),
    Step("total loss with a missing backup", 1, _restore_without_node, _has_founding_nodes),
    Step("replace a node", 1, _replace_node, _has_founding_nodes),
    Step("snapshot the coordinator", 2, backups.snapshot_coordinator),
    Step("cancel a waiting transfer", 2, transfers.cancel_waiting, _can_transfer),
    Step("cancel a signed transfer", 2, transfers.cancel_signed, _can_transfer),
    Step("expire", 1, transfers.expire, _can_transfer),
    Step("revert", 2, transfers.revert, _can_transfer),
    Step("retry", 2, transfers.retry, _can_transfer),
    Step("deny with a node down", 2, transfers.deny_with_node_down, _is_at_full_strength),
    Step("roll back a failure", 1, rollbacks.forget_failure, _can_transfer),
    Step("roll back a paid round", 1, rollbacks.forget_paid_round, _can_transfer),
    Step("repeat a forgotten transfer", 1, rollbacks.repeat_forgotten, _can_transfer),
    Step("repeat with a signer down", 1, rollbacks.repeat_with_signer_down, _is_at_full_strength),
    Step("restore the coordinator and the journal", 5, rollbacks.restore_with_journal, _can_transfer),
    Step("lose the host of the coordinator and the relayer", 8, host_loss.lose_host, _can_transfer),
    Step(
        "fail over the database",
        12,
        lambda world: failover.fail_over(world, keeps_journal=world.rng.random() < 0.5),
        lambda world: world.cluster.database and _can_transfer(world),
    ),
    Step("lose a broadcast's answer", 1, json_rpc.repeat_after_restart, _can_pay),
    Step("retry on Solana", 1, solana.retry, _is_at_full_strength),
    Step("change a path", 1, solana.change_path, _is_at_full_strength),
    Step("send wrapped SOL", 1, solana.send_wrapped, _is_at_full_strength),
)
