"""A cluster of separate parties: its founding, with one request for each party, and its services."""

from pathlib import Path

from chain import Chain
from clock import Clock
from database import Database
from history import History
from model import BACKEND, KEY_SCHEMES, QUORUM, Shape, Wallet
from party import Json, Party, free_port
from programs import Programs
from waiting import until

FOUNDERS = ("alice", "bob", "carol")

#: The private directory that `quorate setup` creates in each party's folder.
OWN = "own"
NODE_CONFIG = f"{OWN}/node.toml"
COORDINATOR_CONFIG = f"{OWN}/coordinator.toml"
INITIATOR_KEY = f"{OWN}/client/initiator.key"


class Cluster:
    """The parties of one cluster."""

    def __init__(
        self,
        root: Path,
        programs: Programs,
        history: History,
        database: Database | None,
        coordinators: int,
        shape: Shape,
    ) -> None:
        self.shape = shape
        self._root, self._programs, self._history = root, programs, history
        # The packaged node ignores an offset, so no other process may follow one.
        self.clock = Clock(is_adjustable=programs.node is None)
        self.parties: list[Party] = []
        self.authority = self.new_party("authority")
        self.coordinator = self.new_party("coordinator")
        self.database = database
        #: The operations that restore a store expect only one.
        self.coordinators = [self.coordinator, *([self.new_party("coordinator-2")] if coordinators > 1 else [])]
        self.operator = self.new_party("olga")
        self.backend = self.new_party(BACKEND)
        self.relayer = self.new_party("relayer")
        self.scripted_relayer = self.new_party("scripted-relayer")
        #: Runs only during the operations that need it, so that others can end a round by a retry.
        self.observer = self.new_party("observer")
        #: Holds the recovery key.
        self.custodian = self.new_party("custodian")
        #: Everyone who is or was a governor.
        self.people = {name: self.new_party(name) for name in FOUNDERS}
        #: The nodes that are not permanently lost.
        self.nodes = {index: self.new_party(f"host-{index}") for index in range(1, shape.nodes + 1)}
        self.lost_nodes: list[int] = []
        self.id = ""
        self.port = free_port()
        self.public_keys: dict[str, str] = {}
        self.key_ids: dict[str, str] = {}

    def new_party(self, name: str) -> Party:
        party = Party(name, self._root, self._programs, self._history, self.clock)
        self.parties.append(party)
        return party

    def close(self) -> None:
        for party in self.parties:
            party.kill()

    def found(self) -> None:
        """Follows the guide up to the first policy: certificates, running services and keys."""
        self.id = self.authority.run("setup", "ca", "--dir", OWN)["cluster_id"]
        store = ["--postgres", self.database.url] if self.database else []
        machines = (self.backend, self.relayer, self.scripted_relayer, self.observer)
        roles = [(node, ["node"], ["--service", f"node-{index}"]) for index, node in self.nodes.items()]
        for host, port in zip(self.coordinators, (self.port, free_port()), strict=False):
            roles += [(host, ["coordinator", "--address", f"127.0.0.1:{port}", *store], ["--service", "coordinator"])]
        roles += [(person, ["governor"], ["--approver", name]) for name, person in self.people.items()]
        roles += [(self.operator, ["operator"], ["--operator", self.operator.name])]
        roles += [(machine, ["backend"], ["--client", machine.name]) for machine in machines]
        codes = [self.request_certificate(party, *role) for party, role, _ in roles]
        requests = [f"{party.name}.request" for party, _, _ in roles]
        quorums = ["--threshold", self.shape.threshold, "--genesis-min", QUORUM]
        if 2 * self.shape.threshold <= self.shape.nodes:
            quorums += ["--minority-threshold"]
        self.authority.run("setup", "assemble", *requests, *quorums, "--out", "founding")
        (self.authority.home / "founding/cluster.toml").rename(self.authority.home / OWN / "cluster.toml")
        for (party, _, holder), code in zip(roles, codes, strict=True):
            self.authority.run("cert", "sign", f"{party.name}.request", *holder, "--code", code, "--dir", OWN)
        fingerprint = self.fingerprint()
        for party, _, _ in roles:
            self.accept(party, f"{party.name}.certificate", fingerprint)
        for node in self.nodes.values():
            self.configure_node(node)
        # Most waits are for a node's status, which the coordinator reads at this interval.
        for host in self.coordinators:
            host.append(COORDINATOR_CONFIG, '\n[links]\nheartbeat = "500ms"\n')
        self.start(*self.coordinators, *self.nodes.values())

        for machine in machines:
            self.publish_key(machine, INITIATOR_KEY)
        self.operator.run("login", "--cluster", f"{OWN}/cluster.toml")
        self.wait_until_connected()
        for name, scheme in KEY_SCHEMES.items():
            self.key_ids[name] = self.operator.run("key", "create", name, "--scheme", scheme)["key_id"]
        for person in self.people.values():
            self.publish_key(person, f"{OWN}/{person.name}.key")
            self.log_in(person)

    def admit_approver(self, name: str) -> Party:
        """Gives a later approver keys and a certificate. No policy names it yet."""
        person = self.people[name] = self.new_party(name)
        code = self.request_certificate(person, "approver")
        self.authority.run("cert", "sign", f"{name}.request", "--approver", name, "--code", code, "--dir", OWN)
        self.accept(person, f"{name}.certificate", self.fingerprint())
        self.publish_key(person, f"{OWN}/{name}.key")
        return person

    def request_certificate(self, party: Party, role: str, *options: str) -> str:
        """Creates a party's keys, sends its request to the CA, and returns the request code."""
        answer = party.run("setup", role, party.name, *options, "--cluster-id", self.id, "--dir", OWN)
        party.send(self.authority, f"{party.name}.request")
        return str(answer["code"])

    def fingerprint(self) -> str:
        return str(self.authority.run("setup", "review", "--dir", OWN)["fingerprint"])

    def accept(self, party: Party, file: str, fingerprint: str) -> None:
        """Installs a certificate or a cluster file from the CA."""
        self.authority.send(party, file)
        party.run("setup", "accept", Path(file).name, "--dir", OWN, "--fingerprint", fingerprint)
        # A cluster file in the working directory would take priority over the profile.
        party.erase(Path(file).name)

    def configure_node(self, host: Party) -> None:
        """Shrinks the ECDSA pools, which a node otherwise spends seconds on at every start."""
        host.append(NODE_CONFIG, "\n[limits]\npool_entries = 1\n")

    def configure_relayer(self, host: Party, url: str, cancel_after: str | None = None) -> None:
        """Writes the configuration of the relayer or the observer."""
        configuration = f"""id = "{host.name}"
key = "{INITIATOR_KEY}"
cluster = "{OWN}/cluster.toml"

[tls]
ca = "{OWN}/ca/ca.pem"
crl = "{OWN}/ca/crl.pem"
cert = "{OWN}/client/tls.pem"
key = "{OWN}/client/tls.key"

[endpoint.anvil]
chain = "local"
url = "{url}"

[chain.local]
id = "{Chain.ETHEREUM.value}"
poll_interval = "200ms"
confirmations = 1
"""
        host.write("relayer.toml", configuration + (f'cancel_after = "{cancel_after}"\n' if cancel_after else ""))

    def address_of(self, wallet: Wallet) -> str:
        derive = ["key", "address", wallet.key, "--path", wallet.path, "--chain", wallet.chain.value]
        return str(self.operator.run(*derive)["addresses"][0]["address"])

    def publish_key(self, party: Party, key: str) -> None:
        self.public_keys[party.name] = party.run("approver", "code", key)["public_key"]

    def log_in(self, person: Party) -> None:
        person.run("login", "--cluster", f"{OWN}/cluster.toml", "--signing-key", f"{OWN}/{person.name}.key")

    def start(self, *hosts: Party) -> None:
        """Starts the services of those hosts that are stopped."""
        for host in hosts:
            if host.is_running:
                continue
            if host in self.coordinators:
                host.start("coordinator", "run", "--config", COORDINATOR_CONFIG)
            elif host is self.relayer:
                host.start("relayer", "run", "--config", "relayer.toml")
            elif host is self.observer:
                host.start("relayer", "observe", "--config", "relayer.toml")
            else:
                host.start("node", "run", "--config", NODE_CONFIG)

    def advance_clock(self, seconds: int) -> None:
        """Stops all services, and starts the coordinator at a later time. A release binary ignores the offset."""
        self.close()
        self.clock.ahead_seconds += seconds
        self.start(self.coordinator)
        if until("the coordinator answers", self.status)["clock_ms"] / 1000 < self.clock.now() - seconds / 2:
            self.clock.ahead_seconds, self.clock.is_adjustable = 0, False

    def status(self) -> Json:
        """Returns the output of `cluster status`, or nothing while the coordinator does not answer."""
        for party in self.parties:
            party.check_service()
        answer = self.operator.attempt("cluster", "status")
        return {} if "error" in answer.body else answer.body

    def node_status(self) -> dict[int, Json]:
        """Returns the status of each connected node."""
        for party in self.parties:
            party.check_service()
        nodes = self.operator.attempt("node", "status").body.get("nodes", [])
        # A node is connected a moment before its first status arrives, which has its certificate's lifetime.
        return {node["index"]: node for node in nodes if node["connected"] and node["certificate_days"]}

    def wait_until_connected(self) -> None:
        running = {index for index, node in self.nodes.items() if node.is_running}
        until(f"exactly nodes {sorted(running)} are connected", lambda: self.node_status().keys() == running)
