"""The start and the end of every run."""

import contextlib
import random
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from chain import Anvil, Chain
from checker import Checker
from cluster import FOUNDERS, INITIATOR_KEY, OWN, Cluster
from database import Database, find_programs
from history import History
from model import BUDGETED, JSON_RPC, SKEW_SECONDS, WALLETS, Decisions, Policy, Shape
from operations import payments, policies, recovery, stops, transfers
from programs import Programs
from waiting import until
from world import World


@contextlib.contextmanager
def founded(
    root: Path,
    programs: Programs,
    anvil_binary: str,
    seed: str,
    transfer_seconds: int,
    *,
    coordinators_on_postgres: int,
    shape: Shape,
) -> Iterator[World]:
    """Founds a cluster with a policy, an address book, a relayer and a recovery key, for one run."""
    history = History(root / "history.jsonl")
    with (
        _new_database() if coordinators_on_postgres else contextlib.nullcontext() as database,
        contextlib.closing(Anvil(anvil_binary, root / "anvil.log")) as anvil,
        contextlib.closing(Cluster(root, programs, history, database, coordinators_on_postgres or 1, shape)) as cluster,
    ):
        cluster.found()
        anvil.wait_until_ready()
        draft = Policy(FOUNDERS, (), limit_coins=30, quota_holders=tuple(cluster.nodes))
        if shape.has_spare:
            draft = replace(draft, is_strict=True, rolling_coins=10_000)
        checker = Checker(history, Decisions(draft))
        world = World(cluster, anvil, checker, history, random.Random(seed), transfer_seconds)
        world.unlisted = {chain: world.new_recipient(chain) for chain in Chain}
        policies.install(world, replace(draft, recipients=tuple(world.new_recipient(chain) for chain in Chain)))
        policies.add_recipients(world, *(world.new_recipient(chain) for chain in Chain))
        cluster.backend.run("login", "--cluster", f"{OWN}/cluster.toml", "--initiator-key", INITIATOR_KEY)
        _start_relayer(world)
        world.recovery_key = cluster.custodian.run("backup", "keygen", "--out", "recovery.key")["recovery_key"]
        yield world


def conclude(world: World) -> None:
    """Heals the cluster, settles the transfers, has every wallet pay with a receipt, and broadcasts all signatures."""
    world.history.record("operation", name="conclude")
    recovery.wait_until_healed(world)
    stops.lift_all(world)
    until("enough nodes sign transfers again", lambda: world.signs_transfers, 3 * SKEW_SECONDS)
    transfers.settle_all(world)
    for wallet in WALLETS:
        payments.check_receipt(world, payments.pay_in_time(world, wallet), world.cluster.operator)
    # A transfer that the nodes have forgotten need not settle, but must not contradict the chain either.
    for payment in world.checker.transfers:
        status = payments.read_transfer(world, payment).body
        payments.observe(world)
        world.checker.check_final(payment, status)
    payments.broadcast_all(world)
    payments.check_balances(world)


@contextlib.contextmanager
def _new_database() -> Iterator[Database]:
    programs = find_programs()
    if programs is None:
        raise FileNotFoundError("PostgreSQL's server was not found; install it, or put `initdb` on PATH")
    with contextlib.closing(Database(programs)) as database:
        database.primary.create()
        yield database


def _start_relayer(world: World) -> None:
    cluster = world.cluster
    for wallet in (*WALLETS, JSON_RPC, *BUDGETED):
        if wallet.chain is Chain.ETHEREUM:
            address = world.wallet_addresses[wallet.name] = cluster.address_of(wallet)
            world.anvil.fund(address)
    for host in (cluster.relayer, cluster.observer):
        cluster.configure_relayer(host, world.anvil.url)
    cluster.start(cluster.relayer)
