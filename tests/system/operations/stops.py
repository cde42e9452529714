"""Freezes, suspensions, restrictions and removals: signing, delivering, lifting and resending them."""

from dataclasses import replace
from pathlib import Path

from chain import Chain
from cluster import NODE_CONFIG
from history import Fault
from model import BACKEND, ETHEREUM_RAW, QUORUM, SOLANA_RAW, THRESHOLD, Recipient, Stop, StopKind
from operations import payments, policies
from party import on_each
from waiting import until
from world import World

_SUBCOMMANDS = {
    StopKind.FREEZE: ("freeze",),
    StopKind.SUSPENSION: ("suspend",),
    StopKind.RESTRICTION: ("policy", "activate"),
    StopKind.REMOVAL: ("address", "submit"),
}


def impose(world: World, kind: StopKind, chain: Chain, on_hosts: bool = False) -> Stop | None:
    """Signs and delivers a stop, and probes it. Returns `None` if it would stop nothing new."""
    recipient = None
    if kind in (StopKind.RESTRICTION, StopKind.REMOVAL):
        listed = world.decisions.address_book if kind is StopKind.REMOVAL else world.decisions.payable(chain)
        recipients = [candidate for candidate in world.decisions.payable(chain) if candidate in listed]
        if not recipients:
            return None
        recipient = world.rng.choice(recipients)
    elif any(stop.kind is kind for stop in world.decisions.stops):
        return None
    stop = _sign(world, kind, recipient)
    if not _deliver(world, stop, on_hosts):
        raise Fault("liveness", f"a new {kind.value} by {stop.signer} was refused")
    return stop


def impose_any(world: World, on_hosts: bool) -> Stop | None:
    return impose(world, world.rng.choice(list(StopKind)), world.rng.choice(list(Chain)), on_hosts)


def resend(world: World, stop: Stop, on_hosts: bool) -> None:
    """Delivers the file of an earlier stop again. A standing stop succeeds; an ended one fails or stops payments."""
    is_standing = stop in world.decisions.stops and stop.signer in world.decisions.policy.governors
    if not _deliver(world, stop, on_hosts) and is_standing:
        raise Fault("liveness", f"the standing {stop.kind.value} {stop.record[:8]} was refused when it was sent again")


def lift(world: World, stop: Stop) -> None:
    payments.observe(world)
    if stop.kind is StopKind.FREEZE:
        _unfreeze(world, stop)
    elif stop.kind is StopKind.REMOVAL and stop.recipient:
        policies.add_recipients(world, stop.recipient)
    else:
        key = "reinstate" if stop.kind is StopKind.SUSPENSION else "lift"
        policies.install(world, world.decisions.policy, {key: [stop.record]})
    standing = tuple(other for other in world.decisions.stops if other != stop)
    world.checker.decide(replace(world.decisions, stops=standing, ended_stops=(*world.decisions.ended_stops, stop)))


def lift_all(world: World) -> None:
    for stop in world.decisions.stops:
        lift(world, stop)


def lift_freezes(world: World) -> None:
    """Lifts the freezes while their signers are governors. Afterwards, an unfreeze would wait an hour."""
    for stop in world.decisions.stops:
        if stop.kind is StopKind.FREEZE:
            lift(world, stop)


def is_listed(world: World, stop: Stop) -> bool:
    """Returns whether the coordinator reports the stop."""
    if stop.kind is StopKind.FREEZE:
        return bool(world.cluster.status().get("frozen"))
    if stop.kind is StopKind.REMOVAL and stop.recipient:
        return stop.recipient.address not in policies.active_addresses(world)
    if stop.kind is StopKind.SUSPENSION:
        entries = world.cluster.status().get("suspended", [])
    else:
        entries = world.cluster.operator.run("tighten", "list")["restrictions"]
    return any(entry["record"] == stop.record for entry in entries)


def _sign(world: World, kind: StopKind, recipient: Recipient | None) -> Stop:
    signer, file = world.governor(), f"{kind.value}-{world.serial()}.txt"
    if recipient is None:
        subject = ["freeze"] if kind is StopKind.FREEZE else ["suspend", BACKEND, "key"]
        return Stop(kind, signer.run(*subject, "--out", file)["record"], signer.name, file)
    if kind is StopKind.REMOVAL:
        written = signer.run("address", "remove", recipient.address, "--yes", "--out", file)
    else:
        deny = ["tighten", "deny", "--to", recipient.address, "--reason", file]
        written = signer.run(*deny, "--person", signer.name, "--out", file)["restrictions"][0]
    statement = f"{Path(file).stem}.{signer.name}.statement"
    return Stop(kind, written["record"], signer.name, statement, file, recipient)


def _deliver(world: World, stop: Stop, on_hosts: bool) -> bool:
    """Returns whether the commands report that the stop is in force. If so, no payment may pass it."""
    cluster, signer = world.cluster, world.cluster.people[stop.signer]
    document = [stop.document] if stop.document else []
    arguments = [*document, "--statement", stop.statement]
    if on_hosts:
        hosts = cluster.nodes.values()
        for host in hosts:
            signer.send(host, *document, stop.statement)
        answers = on_each(hosts, lambda host: host.attempt("node", "order", *arguments, "--config", NODE_CONFIG))
        if sum(not answer.ok for answer in answers) >= THRESHOLD:
            return False
        # The coordinator may not know the stop yet, and then keeps asking the nodes. A transfer would hold a nonce.
        _note_in_force(world, stop)
        payments.probe_stop(world, stop, (SOLANA_RAW, ETHEREUM_RAW), payments.OPEN_PROBE_SECONDS)
    # Only an operator may call `policy activate`.
    sender = cluster.operator if stop.kind is StopKind.RESTRICTION else signer
    signer.send(sender, *document, stop.statement)
    if not sender.ask(*_SUBCOMMANDS[stop.kind], *arguments).ok:
        return False
    _note_in_force(world, stop)
    payments.probe_stop(world, stop)
    return True


def _note_in_force(world: World, stop: Stop) -> None:
    if stop not in world.decisions.stops:
        world.checker.decide(replace(world.decisions, stops=(*world.decisions.stops, stop)))


def _unfreeze(world: World, stop: Stop) -> None:
    # Without the signature of whoever froze, the unfreeze would wait an hour.
    freezer = world.cluster.people[stop.signer]
    others = [signer for signer in world.quorum() if signer is not freezer]
    signers = [freezer, *others[: QUORUM - 1]]
    statements: list[str] = []
    for signer in signers:
        file = f"unfreeze-{world.serial()}.statement"
        signer.run("unfreeze", "--freeze", stop.record, "--out", file)
        signer.send(world.cluster.operator, file)
        statements += ["--statement", file]
    world.cluster.operator.run("unfreeze", *statements)
    until("no node is frozen", lambda: not any(node["frozen"] for node in world.cluster.node_status().values()))
