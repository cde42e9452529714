"""Key operations and changes of membership. Governors order them with their own certificates."""

from dataclasses import replace

from cluster import OWN
from history import Fault
from model import KEY_SCHEMES
from operations import policies
from party import WAITING
from waiting import until
from world import World


def refresh(world: World) -> None:
    """Replaces all shares. New pair setups let a restored node sign with ECDSA again."""
    _order(world, "key", "refresh", *KEY_SCHEMES, "--fresh-pairs")


def reshare(world: World, dealers: list[int]) -> None:
    """Moves the keys to all nodes that are not lost."""
    members = ",".join(map(str, world.cluster.nodes))
    _order(
        world,
        *("key", "reshare", *KEY_SCHEMES),
        *("--nodes", members, "--dealers", ",".join(map(str, dealers)), "--fresh-pairs"),
    )


def replace_node(world: World, lost: int, new: int) -> None:
    """Replaces a node with separate commands, from the point at which the new node runs."""
    update_quota_holders(world)
    _order(world, "node", "replace", lost, "--with", new)
    world.pause_transfers(new)
    retire_lost_nodes(world)


def update_quota_holders(world: World) -> None:
    policies.install(world, replace(world.decisions.policy, quota_holders=tuple(world.cluster.nodes)))


def retire_lost_nodes(world: World) -> None:
    policies.install(world, replace(world.decisions.policy, retired_nodes=tuple(world.cluster.lost_nodes)))


def lose_node(world: World, index: int) -> None:
    """Loses a node permanently."""
    world.cluster.nodes.pop(index).kill()
    world.cluster.lost_nodes.append(index)


def enroll(world: World) -> int:
    """Adds a node to every party's cluster file and returns its index. Stops all services, which read that file."""
    cluster = world.cluster
    host = cluster.new_party(f"host-{len(cluster.nodes) + len(cluster.lost_nodes) + 1}")
    code = cluster.request_certificate(host, "node", "--join", "--policy", world.decisions.policy.hash)
    request = ["--from", f"{host.name}.request", "--code", code]
    index: int = cluster.authority.run("node", "enroll", *request, "--minority-threshold", "--dir", OWN)["index"]
    fingerprint = cluster.fingerprint()
    cluster.accept(host, f"{host.name}.certificate", fingerprint)
    cluster.configure_node(host)
    services = [cluster.coordinator, cluster.relayer, *cluster.nodes.values()]
    for party in (*services, cluster.operator, cluster.backend, *cluster.people.values()):
        cluster.accept(party, f"{OWN}/cluster.toml", fingerprint)
        party.kill()
    cluster.nodes[index] = host
    return index


def _order(world: World, *subcommand: object) -> None:
    """Orders a key operation and collects its signatures. The new epoch outdates all backups."""
    first, second = world.quorum()
    order = first.run(*subcommand, "--yes", allow=(WAITING,))
    if order["state"] == "waiting":
        waiting = second.run("proposal", "list", "--key-operations")["orders"]
        if order["order"] not in [listed["order"] for listed in waiting]:
            raise Fault("liveness", f"{second.name}'s `quorate proposal list` omits the key operation that waits")
        second.run("proposal", "sign", order["order"], "--key-operation", "--yes")

    def has_one_epoch() -> bool:
        nodes = world.cluster.node_status().values()
        keys = {(key["name"], key["epoch"], key["state"]) for node in nodes for key in node["keys"]}
        return len(keys) == len(KEY_SCHEMES)

    until("all nodes have the new shares", has_one_epoch)
    world.backups.clear()
