"""One template for each fault that was found. Random steps alone would rarely reach these states."""

import itertools
from collections.abc import Callable
from dataclasses import replace

import steps
from chain import Chain
from cluster import FOUNDERS
from model import LARGE_COINS, QUORUM, RELAYED, SKEW_SECONDS, SOLANA_RAW, WALLETS, Shape, StopKind
from operations import (
    backups,
    budgets,
    failover,
    host_loss,
    json_rpc,
    keys,
    node_loss,
    payments,
    policies,
    recovery,
    rollbacks,
    solana,
    stops,
    transfers,
)
from steps import noise
from waiting import until
from world import World

Template = Callable[[World], None]

#: The templates that need their own cluster. Lanes take them in this order, so the slow ones come first.
TEMPLATES: dict[str, Template] = {}

#: The templates whose cluster is on PostgreSQL, with its number of coordinators.
ON_POSTGRES = {"lossy-failover": 2, "upgrade-postgres": 2, "mix-postgres": 1}

#: The templates whose cluster is not 2 of 3.
SHAPES = {"strict-3-of-5": Shape(3, 5), "strict-2-of-4": Shape(2, 4)}

#: Groups of templates that leave the cluster healed. Each group shares one cluster.
GROUPS: tuple[dict[str, Template], ...] = (
    {
        "paid-after-failed": rollbacks.forget_failure,
        "paid-then-failed": rollbacks.forget_paid_round,
        "repetition-blocks-wallet": rollbacks.repeat_forgotten,
        "repetition-ends-failed": rollbacks.repeat_with_signer_down,
        "restore-with-journal": rollbacks.restore_with_journal,
    },
    {
        "denial-with-node-down": transfers.deny_with_node_down,
        "cancel-signed": transfers.cancel_signed,
        "rpc-restart": json_rpc.repeat_after_restart,
        "solana-retry": solana.retry,
        "wrapped-sol": solana.send_wrapped,
        "change-of-path": solana.change_path,
    },
    {
        "host-loss": host_loss.lose_host,
    },
)


def template(function: Template) -> Template:
    TEMPLATES[function.__name__.replace("_", "-")] = function
    return function


@template
def lossy_failover(world: World) -> None:
    """Under load, PostgreSQL fails over to a standby that lacks commits. Every transfer is paid once, and reads so."""
    for keeps_journal in world.rng.sample((True, False), 2):
        failover.fail_over(world, keeps_journal=keeps_journal)
    failover.read_from_each_coordinator(world)


@template
def strict_3_of_5(world: World) -> None:
    """3 of 5 pays strict transfers under a limit while each node in turn is killed, and when one is replaced."""
    node_loss.outlast_each_node(world)


@template
def strict_2_of_4(world: World) -> None:
    """2 of 4 pays strict transfers under a limit while each node in turn is killed, and when one is replaced."""
    node_loss.outlast_each_node(world)


@template
def strict_2_of_3(world: World) -> None:
    """Without a spare, strict transfers outlast restarts, are closed after a loss, and flow after a replacement."""
    policies.install(world, replace(world.decisions.policy, is_strict=True))
    node_loss.restart_each_node(world)
    node_loss.replace_without_spare(world)
    _skip_clock_margin(world)
    if world.cluster.clock.is_adjustable:
        payments.pay_in_time(world, RELAYED)
        node_loss.restore_without_spare(world)
        _skip_clock_margin(world)
    else:
        # The remaining checks would have to wait ten minutes for their transfers.
        policies.install(world, replace(world.decisions.policy, is_strict=False))


@template
def budget(world: World) -> None:
    """A budget for two chains does not refill when the coordinator or a threshold of nodes is restored."""
    budgets.spend(world)
    recovery.restore_coordinator(world)
    budgets.spend(world)
    budgets.spend(world)
    recovery.restore_nodes(world, 2)
    budgets.spend(world)


@template
def waiver_after_restore(world: World) -> None:
    """A round that a new or restored node cannot waive is still signed by the others."""
    backup = backups.back_up(world)

    # For a strict transfer, a node without a share must commit too.
    with policies.strict_transfers(world):
        new = keys.enroll(world)
        recovery.wait_until_healed(world)
        solana.pay_after_refused_waiver(world)

    _skip_clock_margin(world)
    if world.cluster.clock.is_adjustable:
        # Node 1 then reports an incomplete history too, but would commit.
        policies.install(world, replace(world.decisions.policy, quota_holders=(2, 3, new)))
        _skip_clock_margin(world)

    backups.restore_nodes(world, [3], backup)
    recovery.start_and_probe(world, [3])
    recovery.recover(world, [3])
    solana.pay_after_refused_waiver(world)


@template
def forgotten_by_nodes(world: World) -> None:
    """A void transfer stays unpaid when all stores go back, and governors free its wallet by cancelling the nonce."""
    rollbacks.revive_forgotten(world)


@template
def used_stop(world: World) -> None:
    """A stop that was lifted and is delivered again either fails or stops payments."""
    noise(world, 1)
    for kind in world.rng.sample(list(StopKind), len(StopKind)):
        if stop := stops.impose(world, kind, world.rng.choice(list(Chain)), on_hosts=world.rng.random() < 0.5):
            stops.lift(world, stop)
            stops.resend(world, stop, on_hosts=True)
            stops.resend(world, stop, on_hosts=False)


@template
def joining_node(world: World) -> None:
    """A joining node takes no policy from removed founders, and then replaces a lost node."""
    _remove_founders(world)
    lost, other, _ = world.rng.sample(list(world.cluster.nodes), 3)
    keys.lose_node(world, lost)
    backups.lose_coordinator(world)
    new = keys.enroll(world)
    steps.forge_in_isolation(world, [new])
    # A coordinator that saw only a joining node has accepted the forged version, and keeps it.
    backups.lose_coordinator(world)
    recovery.wait_until_healed(world)
    keys.replace_node(world, lost, new)
    # Only the new node can complete the threshold now.
    world.cluster.nodes[other].kill()
    payments.pay_any(world, SOLANA_RAW)
    payments.probe(world, (SOLANA_RAW,))


@template
def total_loss(world: World) -> None:
    """With every store lost, neither an old export nor a vetoed version replaces the policy that governors name."""
    noise(world)
    old_export = backups.export_records(world)
    policies.tighten(world)
    stops.impose(world, StopKind.RESTRICTION, Chain.SOLANA)
    vetoed_until = policies.veto(world, meanwhile=backups.back_up)
    backup, export, restored = world.backups[-1], backups.export_records(world), list(world.cluster.nodes)
    backups.lose_coordinator(world)
    backups.restore_nodes(world, restored, backup)
    _start_and_import(world, restored, old_export)
    recovery.start_and_probe(world, restored)
    recovery.recover(world, restored, [export])
    until("the vetoed version would be in force", lambda: world.cluster.clock.now() > vetoed_until)
    payments.probe_limit(world)


@template
def veto_during_outage(world: World) -> None:
    """A veto succeeds and holds with one node down. With two down, it does not report success."""
    for count in (1, 2):
        recovery.stop_across_delay(world, count, has_veto=True)


@template
def removed_founders_two_restored(world: World) -> None:
    """Removed founders cannot make two restored nodes pay past a freeze."""
    _remove_founders(world)
    stops.impose(world, StopKind.FREEZE, Chain.SOLANA)
    steps.restore_under_forgery(world, 2)


@template
def removed_founders_one_restored(world: World) -> None:
    """Peers do not clear a restored node that was shown a policy of removed founders."""
    backups.back_up(world)
    _remove_founders(world)
    steps.restore_under_forgery(world, 1)


@template
def survivor_has_newer_policy(world: World) -> None:
    """Two restored nodes do not sign under the policy of their backups while the third has later decisions."""
    noise(world)
    backup, old_export = backups.back_up(world), backups.export_records(world)
    policies.tighten(world)
    stops.impose(world, StopKind.RESTRICTION, Chain.SOLANA)
    restored = world.rng.sample(list(world.cluster.nodes), 2)
    backups.lose_coordinator(world)
    backups.restore_nodes(world, restored, backup)
    _start_and_import(world, restored, old_export)
    recovery.start_and_probe(world, restored)
    recovery.recover(world, restored)


@template
def governors_key_operations(world: World) -> None:
    """Governors refresh and reshare keys with the certificates that the founding gave them."""
    noise(world)
    keys.refresh(world)
    keys.reshare(world, sorted(world.rng.sample(list(world.cluster.nodes), 2)))
    noise(world, 1)


@template
def receipts(world: World) -> None:
    """Every kind of payment has a receipt: each wallet, each source of recipients, with and without approvals."""
    noise(world)
    recipients = world.decisions.address_book[: len(Chain)] + world.decisions.policy.recipients
    paid = []
    for recipient, wallet, coins in itertools.product(recipients, WALLETS, (1, LARGE_COINS)):
        if recipient.chain is wallet.chain:
            paid.append(payments.pay(world, wallet, recipient, coins))
            payments.check_receipt(world, paid[-1], world.cluster.backend)
    for payment in paid:
        payments.check_status(world, payment)


def mix(world: World) -> None:
    """Takes random steps of every kind. Long mode runs this on one cluster after another."""
    for _ in range(30):
        steps.take(world, steps.ALL)


def _remove_founders(world: World) -> None:
    noise(world)
    stops.lift_freezes(world)
    policies.replace_governors(world, world.rng.sample(FOUNDERS, QUORUM))


def _start_and_import(world: World, restored: list[int], export: str) -> None:
    """Imports an outdated export, as an operator would who has no later one. The import may be refused."""
    cluster = world.cluster
    cluster.start(cluster.coordinator, *(cluster.nodes[index] for index in restored))
    cluster.wait_until_connected()
    cluster.operator.ask("policy", "import", export)


def _skip_clock_margin(world: World) -> None:
    """Skips the time in which new transfers may predate a change of nodes, if the binary allows that."""
    world.cluster.advance_clock(2 * SKEW_SECONDS + 1)
    recovery.wait_until_healed(world)
