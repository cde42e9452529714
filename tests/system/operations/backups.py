"""Backups, exports and copies, and the loss and restore of stores."""

import sqlite3
from contextlib import closing

from cluster import COORDINATOR_CONFIG, NODE_CONFIG, OWN
from model import RELAYED_ON_ANVIL, THRESHOLD, Payment
from operations import payments
from world import Backup, World

_JOURNAL_FILES = ("journal.db", "journal.db-wal")


def back_up(world: World) -> Backup:
    backup = Backup(f"backups-{world.serial()}", world.decisions)
    for host in world.cluster.nodes.values():
        host.run("backup", "create", "--config", NODE_CONFIG, "--recipient", world.recovery_key, "--out", backup.folder)
    world.backups.append(backup)
    return backup


def any_backup(world: World) -> Backup:
    """Returns a backup of the keys' current epochs, however old."""
    return world.rng.choice(world.backups) if world.backups else back_up(world)


def export_records(world: World) -> str:
    """Returns the name of a new policy export in the operator's folder."""
    file = f"export-{world.serial()}.records"
    world.cluster.operator.run("policy", "export", "--out", file)
    return file


def copy_coordinator(world: World) -> str:
    cluster, file = world.cluster, f"copy-{world.serial()}.db"
    if cluster.database:
        cluster.coordinator.write(file, cluster.database.primary.dump())
    else:
        cluster.coordinator.run("coordinator", "copy", "--config", COORDINATOR_CONFIG, "--out", file)
    world.coordinator_copies[file] = _open_transfers(world)
    return file


def snapshot_coordinator(world: World) -> str:
    """Copies the store as a disk snapshot does, so that the coordinator cannot tell that it was restored."""
    if world.cluster.database:
        return copy_coordinator(world)
    home, file = world.cluster.coordinator.home, f"snapshot-{world.serial()}.db"
    with (
        closing(sqlite3.connect(home / OWN / "coordinator.db")) as store,
        closing(sqlite3.connect(home / file)) as copy,
    ):
        store.backup(copy)
    world.coordinator_copies[file] = _open_transfers(world)
    return file


def any_coordinator_copy(world: World) -> str | None:
    """Returns an earlier copy after whose restore every wallet pays at once, or `None` for an empty store."""
    # An open transfer that the nodes no longer sign holds up its wallet for minutes; see `rollbacks.revive_forgotten`.
    copies = world.coordinator_copies.items()
    usable = [copy for copy, transfers in copies if all(map(world.is_known_to_threshold, transfers))]
    return world.rng.choice([None, *usable])


def lose_coordinator(world: World, copy: str | None = None) -> None:
    """Stops the coordinator, and leaves it with an empty store or an earlier copy."""
    host = world.cluster.coordinator
    if host.is_running:
        payments.observe(world)
    host.kill()
    host.erase(f"{OWN}/coordinator.db*")
    if database := world.cluster.database:
        database.primary.restore((host.home / copy).read_text() if copy else "")
    elif copy:
        store = host.home / OWN / "coordinator.db"
        store.touch(0o600)
        store.write_bytes((host.home / copy).read_bytes())
    world.open_requests.clear()
    world.checker.observe_coordinator_restore()


def copy_journal(world: World) -> dict[str, bytes]:
    """Stops the relayer, which locks its journal, and returns the journal's files."""
    host = world.cluster.relayer
    host.kill()
    return {name: (host.home / name).read_bytes() for name in _JOURNAL_FILES if (host.home / name).exists()}


def lose_journal(world: World, copy: dict[str, bytes]) -> None:
    """Stops the relayer, and leaves it with the files of an earlier copy, which may be none."""
    host = world.cluster.relayer
    host.kill()
    host.erase("journal.db*")
    for name, content in copy.items():
        (host.home / name).touch(0o600)
        (host.home / name).write_bytes(content)
    # If the nodes are restored too, no party knows the outcome of a transfer that is open in one of these.
    world.coordinator_copies.clear()


def restore_nodes(world: World, indices: list[int], backup: Backup) -> None:
    """Stops nodes, erases their stores and audit logs, and restores them from a backup. They stay stopped."""
    cluster = world.cluster
    retired = backup.decisions.policy.retired_nodes
    lost = [word for index in cluster.lost_nodes if index not in retired for word in ("--lost", index)]
    recovery_key = cluster.custodian.home / "recovery.key"
    for index in indices:
        cluster.nodes[index].kill()
    for host in (cluster.nodes[index] for index in indices):
        host.erase(f"{OWN}/node.db*", f"{OWN}/audit", f"{OWN}/store.key")
        (host.home / OWN / "store.key").touch(0o600)
        host.write(f"{OWN}/store.key", world.rng.randbytes(32).hex())
        source = [backup.folder, "--recovery-key", recovery_key, "--offline"]
        host.run("backup", "restore", *source, *lost, "--config", NODE_CONFIG)
    if len(indices) >= THRESHOLD:
        # A documented limit: the signers of a payment may have been the only nodes that knew its idempotency key.
        world.repeatable.clear()


def _open_transfers(world: World) -> list[Payment]:
    relayed = (it for it in world.checker.transfers if it.wallet in RELAYED_ON_ANVIL and it.submitted)
    return [transfer for transfer in relayed if not (transfer.mined or transfer.closed_as)]
