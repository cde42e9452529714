"""Policy versions and the address book."""

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from chain import Chain
from cluster import FOUNDERS, OWN
from document import render
from history import Fault
from model import LARGE_COINS, QUORUM, THRESHOLD, Policy, Recipient, Veto
from operations import payments
from party import CHECK_FAILED, UNAVAILABLE, WAITING, Json, Party
from waiting import until
from world import World

#: The time that the governors have for a veto.
_VETO_SECONDS = 12


def install(world: World, policy: Policy, ends: Mapping[str, Sequence[str]] | None = None) -> None:
    """Proposes the policy as the next version, and waits until every running node has it in force."""
    payments.observe(world)
    _wait_until_in_force(world, _propose(world, policy, 0, ends or {}))


def try_install(world: World, policy: Policy) -> None:
    """Installs the policy as the next version, unless the cluster refuses it."""
    first, second = world.quorum()
    file, proposed = _draft(world, first, policy, 0, {})
    answer = first.ask("proposal", "open", file, "--yes")
    if answer.code in (0, WAITING) and not answer.body["complete"]:
        answer = second.ask("proposal", "sign", answer.body["proposals"][0]["id"], "--yes")
    if answer.code in (0, WAITING):
        _wait_until_in_force(world, proposed)


def tighten(world: World) -> None:
    policy = world.decisions.policy
    install(world, replace(policy, limit_coins=max(LARGE_COINS + 1, policy.limit_coins - world.rng.randint(2, 5))))
    payments.probe_limit(world)


def loosen(world: World) -> None:
    policy = world.decisions.policy
    install(world, replace(policy, limit_coins=policy.limit_coins + world.rng.randint(2, 5)))


@contextlib.contextmanager
def strict_transfers(world: World) -> Iterator[None]:
    """Makes every transfer strict, and then accepts a majority again. All nodes must run meanwhile."""
    install(world, replace(world.decisions.policy, is_strict=True))
    yield
    install(world, replace(world.decisions.policy, is_strict=False))


def veto(world: World, meanwhile: Callable[[World], object] = payments.probe_limit) -> float:
    """Vetoes a higher limit while it waits. Returns the end of its delay."""
    loosened, due = propose_higher_limit(world)
    meanwhile(world)
    wait_for_winner(world, loosened, send_veto(world, due))
    return due


def propose_higher_limit(world: World) -> tuple[Policy, float]:
    """Returns a loosening that waits long enough for a veto, and the end of its delay."""
    payments.observe(world)
    policy, due = world.decisions.policy, int(world.cluster.clock.now()) + _VETO_SECONDS
    return _propose(world, replace(policy, limit_coins=policy.limit_coins + 100), due, {}), due


def send_veto(world: World, due: float) -> Veto:
    """Sends a veto. Before the delay ends, it succeeds if and only if a quorum of nodes runs."""
    governor, expected = world.governor(), 0 if can_certify(world) else UNAVAILABLE
    file, proposed = _draft(world, governor, world.decisions.policy, 0, {})
    arguments = ("proposal", "open", file, "--yes")

    answer = governor.attempt(*arguments)
    if answer.code == UNAVAILABLE and expected == 0:
        # A busy machine can lose a connection. Repeating until the delay has ended would hide a veto that always fails.
        answer = governor.attempt(*arguments)

    if answer.code != expected and world.cluster.clock.now() < due:
        raise Fault("veto", f"a timely veto must exit with {expected}, but exits with {answer.code}: {answer.body}")
    return Veto(proposed, answer.ok)


def wait_for_winner(world: World, loosened: Policy, rival: Veto | None) -> None:
    """Waits until a loosening or its veto is in force. A veto that has succeeded must be the winner."""
    candidates = [rival.policy, loosened] if rival else [loosened]
    winner = until(
        f"policy version {loosened.version} is in force",
        lambda: next((policy for policy in candidates if is_in_force(world, policy)), None),
    )
    if rival and rival.has_succeeded and winner is loosened:
        raise Fault("veto", f"the veto of policy version {loosened.version} succeeded, but the loosening is in force")
    world.checker.decide(replace(world.decisions, policy=winner))


def can_certify(world: World) -> bool:
    """Returns whether a quorum of the quota holders runs."""
    holders = world.decisions.policy.quota_holders
    running = sum(node.is_running for index, node in world.cluster.nodes.items() if index in holders)
    return running >= max(world.cluster.shape.threshold, len(holders) // 2 + 1)


def replace_governors(world: World, leaving: Sequence[str]) -> None:
    """Replaces governors with new approvers. Those who leave keep their keys and certificates."""
    policy = world.decisions.policy
    joining = [world.cluster.admit_approver(f"governor-{world.serial()}") for _ in leaving]
    staying = [name for name in policy.governors if name not in leaving]
    install(world, replace(policy, governors=(*staying, *(person.name for person in joining))))
    for person in joining:
        world.cluster.log_in(person)


def removed_founders(world: World) -> list[Party]:
    return [world.cluster.people[name] for name in FOUNDERS if name not in world.decisions.policy.governors]


def forge(world: World, previous: Policy | None = None) -> None:
    """Has removed founders sign a policy that pays unlisted recipients: a version 1, or the one after `previous`.

    The checker is not told, whatever the commands answer: these keys decide nothing.
    """
    cluster, signers = world.cluster, removed_founders(world)[:QUORUM]
    running = tuple(index for index, node in cluster.nodes.items() if node.is_running)
    forged = replace(
        previous or Policy((), (), 0, ()),
        governors=tuple(signer.name for signer in signers),
        recipients=world.decisions.policy.recipients + tuple(world.unlisted.values()),
        limit_coins=1000,
        quota_holders=running if len(running) >= THRESHOLD else tuple(cluster.nodes),
    )
    name, statements = f"forged-{world.serial()}", []
    for signer in signers:
        signer.write(f"{name}.toml", render(cluster, forged, 0, {}))
        statement = f"{name}.{signer.name}.statement"
        # Without a profile the command cannot ask the coordinator whether the signer is still a governor.
        key = ["--person", signer.name, "--credential", "key", "--signing-key", f"{OWN}/{signer.name}.key"]
        signer.run("policy", "sign", f"{name}.toml", *key, "--profile", "none", "--yes", "--out", statement)
        signer.send(cluster.operator, f"{name}.toml", statement)
        statements += ["--statement", statement]
    cluster.operator.ask("policy", "activate", f"{name}.toml", *statements)


def add_recipients(world: World, *recipients: Recipient) -> None:
    """Adds recipients to the address book, or adds them again after their removal."""
    payments.observe(world)
    first, second = world.quorum()
    rows = [f"{recipient.address},payee {world.serial()},{recipient.chain.value}" for recipient in recipients]
    file = first.write(f"recipients-{world.serial()}.csv", "\n".join(["address,label,chain", *rows]))
    _complete(first.run("address", "import", file, "--yes", allow=(WAITING,)), second)
    addresses = {recipient.address for recipient in recipients}
    until("the new recipients are active", lambda: addresses <= active_addresses(world))
    book = tuple(dict.fromkeys(world.decisions.address_book + recipients))
    world.checker.decide(replace(world.decisions, address_book=book))


def add_recipient(world: World) -> None:
    add_recipients(world, world.new_recipient(world.rng.choice(list(Chain))))


def active_addresses(world: World) -> set[str]:
    entries = world.cluster.operator.run("address", "list", "--state", "active")["entries"]
    return {entry["address"] for entry in entries}


def is_in_force(world: World, policy: Policy) -> bool:
    """Returns whether the coordinator and every running node report this policy."""
    current = {index for index, node in world.cluster.node_status().items() if node["policy_version"] == policy.version}
    if any(node.is_running and index not in current for index, node in world.cluster.nodes.items()):
        return False
    reported = world.cluster.status().get("policy") or {}
    return reported.get("hash") == policy.hash and bool(reported["active"])


def _propose(world: World, policy: Policy, not_before: float, ends: Mapping[str, Sequence[str]]) -> Policy:
    """Has a quorum sign the next version. Only a node that is catching up may refuse it; its peers send it later."""
    first, second = world.quorum()
    file, proposed = _draft(world, first, policy, not_before, ends)
    caught_up = {index for index, node in world.cluster.node_status().items() if not node["catching_up"]}

    allow = (WAITING, CHECK_FAILED)
    signed = _complete(first.run("proposal", "open", file, "--yes", allow=allow), second, allow)
    for node in signed["proposals"][0]["nodes"]:
        if node["failure"] and node["index"] in caught_up:
            raise Fault("liveness", f"node {node['index']} refuses version {proposed.version}: {node['failure']}")
    return proposed


def _draft(
    world: World, author: Party, policy: Policy, not_before: float, ends: Mapping[str, Sequence[str]]
) -> tuple[str, Policy]:
    file = author.write(f"policy-{world.serial()}.toml", render(world.cluster, policy, not_before, ends))
    # The governors' own record of the hash does not come from the coordinator.
    return file, replace(policy, version=policy.version + 1, hash=author.run("policy", "lint", file)["hash"])


def _complete(opened: Json, signer: Party, allow: tuple[int, ...] = (WAITING,)) -> Json:
    if opened["complete"]:
        return opened
    return signer.run("proposal", "sign", opened["proposals"][0]["id"], "--yes", allow=allow)


def _wait_until_in_force(world: World, policy: Policy) -> None:
    until(f"policy version {policy.version} is in force", lambda: is_in_force(world, policy))
    world.checker.decide(replace(world.decisions, policy=policy))
