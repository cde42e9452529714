"""The upgrade of a cluster that the latest release has founded."""

from dataclasses import replace

import grpc_client
from cluster import NODE_CONFIG
from history import Fault
from model import LARGE_COINS, RELAYED, Payment
from operations import backups, budgets, load, payments, policies, recovery, transfers
from party import Json, Party
from waiting import poll
from world import World


def upgrade(world: World) -> None:
    """Follows docs/guides/upgrades.md under load. No accepted transfer needs a repetition."""
    cluster = world.cluster
    # The new build must count what the release has charged.
    budgets.spend(world)
    half_approved, (first, second) = world.new_payment(RELAYED, LARGE_COINS), world.quorum()
    payments.submit(world, half_approved)
    transfers.approve(half_approved, str(half_approved.request_id), first)

    with load.sending(world) as sent:
        load.wait_for_payments(world, sent)
        backups.back_up(world)
        backups.copy_coordinator(world)

        cluster.operator.upgrade()
        for host in (*cluster.coordinators, *cluster.nodes.values()):
            cluster.operator.retry("cluster", "upgrade-check")
            _upgrade_host(world, host, sent)
        for host in cluster.nodes.values():
            _turn_on_backups(world, host)
            _upgrade_host(world, host, sent)
        _upgrade_host(world, cluster.relayer, sent)
        for party in cluster.parties:
            if not party.is_running:
                party.upgrade()

        transfers.approve(half_approved, str(half_approved.request_id), second)
        load.wait_until_final(world, half_approved)
        # Open transfers become strict with the policy, whether or not they have an attempt.
        policy = world.decisions.policy
        policies.install(world, replace(policy, limit_coins=policy.limit_coins + 1, is_strict=True))
        if left := cluster.operator.retry("cluster", "upgrade-check")["left"]:
            raise Fault("liveness", f"every host is upgraded, but `cluster upgrade-check` lists {left}")
        load.wait_for_payments(world, sent)

    for payment in sent:
        load.wait_until_final(world, payment)
    payments.check_receipt(world, sent[0], cluster.backend)
    for _ in range(3):
        budgets.spend(world)
    policies.install(world, replace(world.decisions.policy, is_strict=False))
    _check_fitness(world)
    # The restore uses the backups of the release.
    recovery.restore_nodes(world, 1)


def _upgrade_host(world: World, host: Party, sent: list[Payment]) -> None:
    host.upgrade()
    world.cluster.start(host)
    load.wait_for_payments(world, sent)
    recovery.wait_until_healed(world)
    payments.pay_any(world)


def _turn_on_backups(world: World, host: Party) -> None:
    folder = host.home / "automatic-backups"
    folder.mkdir(mode=0o700)
    host.append(NODE_CONFIG, f'\n[backup]\nfolder = "{folder}"\nrecipients = "{world.recovery_key}"\n')


def _check_fitness(world: World) -> None:
    relayer = world.cluster.scripted_relayer

    def read_status() -> Json:
        # Every relayer of the policy must poll, and the scripted one has no service that does.
        grpc_client.call(world, relayer, "Transfers/PollTransfers", grpc_client.encode({1: relayer.name, 2: "script"}))
        return world.cluster.operator.attempt("status").body

    # The nodes back up a new policy a moment after it takes effect.
    if not poll(lambda: read_status().get("fit_for_funds")):
        raise Fault("liveness", f"the upgraded cluster is not fit for funds: {read_status().get('unfit')}")
