"""Three organisations found a cluster and install their services from the chart, each in its own namespace."""

import json
import os
import re
from contextlib import chdir
from pathlib import Path

import control_plane
import guards
import overrides
from kubelet import Pod
from runtime import HOST_ADDRESS, Runtime
from shell import ROOT, attempt, guide_blocks, guide_values, is_refused, run, say, succeeds, wait_for

ORGANISATIONS = ["north", "south", "east"]
# Each party's name, its folder, and its role for `quorate cert sign`.
PARTIES = [
    *((name, f"{name}/node", f"--service node-{index}") for index, name in enumerate(ORGANISATIONS, 1)),
    ("main", "north/coordinator", "--service coordinator"),
    ("alice", "alice", "--approver alice"),
    ("bob", "bob", "--approver bob"),
    ("olga", "olga", "--operator olga"),
    ("payroll", "payroll", "--client payroll"),
    ("relayer", "east/relayer", "--client relayer"),
    ("watcher", "east/watcher", "--client watcher"),
]
# Further options for each organisation's node, with values files from the guide.
OVERRIDES = {"north": "", "south": "--values openshift.yaml", "east": "--values identity.yaml"}
OPERATOR = "--cluster olga/cluster.toml"
PAYROLL = "--cluster payroll/cluster.toml --initiator payroll --initiator-key payroll/client/initiator.key"
MONITORING = """--set-json 'metrics={"from": [{"podSelector": {}}], "podMonitor": {"enabled": true}}'"""
RECIPIENT = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
SEGMENT_ENTRIES = 256


class Installation:
    """Follows the guide's sections in an organisation's folder and namespace."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        containerfile = ROOT / "deploy/Containerfile"
        self.images = {
            "registry.example.com/quorate:1": runtime.build(containerfile, runtime.work / "dist"),
            "registry.example.com/quorate-node:1": runtime.build(containerfile, runtime.work / "dist", "node"),
        }
        for image in self.images.values():
            assert "BEGIN CERTIFICATE" in (image.root / "etc/ssl/cert.pem").read_text()
        self.pods: dict[str, Pod] = {}
        self.recovery_key = re.findall(r"\b[0-9a-f]{64}\b", run("quorate backup keygen --out recovery.key"))[0]

    def follow(self, organisation: str, heading: str, block: int = 0) -> None:
        index = ORGANISATIONS.index(organisation) + 1
        node = f"quorate-node-{index}"

        def adapt(text: str) -> str:
            text = text.replace("node-1", f"node-{index}").replace("index: 1", f"index: {index}")
            text = text.replace("namespace quorate", f"namespace {organisation}")
            text = text.replace("RECOVERY_KEY", self.recovery_key)
            text = text.replace("--values node.yaml", f"--values node.yaml {OVERRIDES[organisation]}")
            text = text.replace("start_block: 21000000", "start_block: 1")
            text = text.replace("--before 400d", "--keep 1")
            return text.replace("deploy/helm", f"{guards.CHART} {MONITORING}")

        run(f"kubectl config set-context --current --namespace {organisation}")
        with chdir(organisation):
            for name, values in guide_values().items():
                Path(name).write_text(adapt(values))
            for line in adapt(guide_blocks(heading, "sh")[block]).splitlines():
                if "=Running" in line:
                    self.start(organisation, node)
                service = re.search(r"kubectl exec (?:-i )?(\S+)-0 ", line)
                run(self.pods[service[1]].translate(line) if service else line)

    def start(self, organisation: str, service: str) -> Pod:
        pod = self.pods.setdefault(service, Pod(self.runtime, self.images, organisation, service))
        pod.start()
        return pod


def found() -> None:
    cluster = "--cluster-id " + json.loads(run("quorate setup ca --dir authority --json"))["cluster_id"]
    run(f"""
        mkdir {" ".join(ORGANISATIONS)}
        for name in {" ".join(ORGANISATIONS)}; do quorate setup node $name {cluster} --dir $name/node; done
        quorate setup coordinator main {cluster} --dir north/coordinator --address coord.example.com:7443
        for name in alice bob; do quorate setup governor $name {cluster} --dir $name; done
        quorate setup operator olga {cluster} --dir olga
        quorate setup backend payroll {cluster} --dir payroll
        quorate setup assemble {{north,south,east,main,alice,bob,olga,payroll}}.request \
            --threshold 2 --genesis-min 2 --out founding
        cp founding/cluster.toml authority/
        for name in a b c; do echo "https://rpc.example.com/?$name" >east/$name.url; done
        chmod 600 east/*.url
        for role in relayer watcher; do
            quorate relayer init --role $role {cluster} --dir east/$role --endpoint=ethereum:1=@east/{{a,b,c}}.url
        done
    """)
    fingerprint = json.loads(run("quorate setup review --dir authority --json"))["fingerprint"]
    for name, folder, role in PARTIES:
        run(f"quorate cert sign {name}.request {role} --dir authority")
        run(f"quorate setup accept {name}.certificate --dir {folder} --fingerprint {fingerprint}")
    for host, stem in [("pay.example.com", "north/web"), ("rpc.example.com", "east/provider")]:
        run(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={host} \
            -addext subjectAltName=DNS:{host} -addext basicConstraints=CA:FALSE -keyout {stem}.key -out {stem}.pem""")


def rpc(method: str, *parameters: object) -> str:
    call = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
    return str(json.loads(run("curl --silent --json @- http://127.0.0.1:8545", call))["result"])


def start_chain(runtime: Runtime) -> None:
    runtime.spawn("anvil", f"{os.environ['QUORATE_ANVIL']} --chain-id 1 --block-time 1 --slots-in-an-epoch 1 --quiet")
    listener = "OPENSSL-LISTEN:443,fork,verify=0,cert=east/provider.pem,key=east/provider.key"
    runtime.spawn("provider", f"socat {listener} TCP:127.0.0.1:8545")
    runtime.add_host("rpc.example.com", HOST_ADDRESS)


def sign_first_policy() -> None:
    alice, bob = (f"--cluster {it}/cluster.toml --person {it} --signing-key {it}/{it}.key" for it in ("alice", "bob"))
    run(f"""
        quorate key create hot --scheme ecdsa {OPERATOR}
        quorate wallet add hot --chain ethereum:1 --any-recipient --initiator payroll --daily-limit "20 ETH" \
            --approve-above "2 ETH" --draft founding/policy.toml {alice}
        quorate relayer add east/*/policy-fragment.toml --draft founding/policy.toml {alice}
    """)
    proposal = json.loads(run(f"quorate proposal open founding/policy.toml --yes --json {alice}"))
    run(f"quorate proposal sign {proposal['proposals'][0]['id']} --yes {bob}")
    address = re.findall(r"0x[0-9a-fA-F]{40}", run(f"quorate key address hot --chain ethereum:31337 {OPERATOR}"))[0]
    rpc("anvil_setBalance", address, hex(10**19))


def pay(number: int) -> None:
    run(f"""quorate transfer --wallet hot --amount "1 ETH" --to {RECIPIENT} --idempotency-key {number} --wait 200 \
        {PAYROLL}""")
    assert int(rpc("eth_getBalance", RECIPIENT, "latest"), 16) == number * 10**18


def connected_nodes() -> int:
    status = json.loads(run(f"quorate cluster status --json {OPERATOR}"))
    return sum(node["connected"] for node in status["nodes"])


def renew(installation: Installation) -> None:
    """Revokes the certificates of node 1 and the relayer, so that they can return only with new ones."""
    run("""
        quorate cert request --dir north/node --out renewal.request
        quorate cert sign renewal.request --service node-1 --revoke-old --dir authority
        quorate cert accept renewal.certificate --dir north/node
        quorate cert request --dir east/relayer --out relayer-renewal.request
        quorate cert sign relayer-renewal.request --client relayer --revoke-old --dir authority
        quorate cert accept relayer-renewal.certificate --dir east/relayer
        kubectl -n east create secret generic quorate-relayer-tls --dry-run=client --output yaml \
            --from-file=east/relayer/{cluster.toml,ca,client} | kubectl replace --filename -
        cp authority/ca/crl.pem north/coordinator/
        kubectl -n north create secret generic quorate-coordinator-tls --dry-run=client --output yaml \
            --from-file=north/coordinator/{cluster.toml,ca.pem,crl.pem,tls.pem,tls.key} | kubectl replace --filename -
    """)
    installation.pods["quorate-coordinator"].update_secrets()
    wait_for("the revocation", lambda: connected_nodes() == 2)
    installation.follow("north", "Renewing certificates")
    installation.pods["quorate-node-1"].update_secrets()
    installation.pods["quorate-relayer"].update_secrets()
    wait_for("the renewed node", lambda: connected_nodes() == 3)


def renew_in_pod(installation: Installation) -> None:
    """Moves the TLS files of node 3 to its volume, and replaces its key there."""
    installation.follow("east", "Renewing certificates", 1)
    node = installation.start("east", "quorate-node-3")
    node.wait_until_ready()
    old_key = Path("east/node/tls.key").read_text()
    installation.follow("east", "Renewing certificates", 2)

    run(f"""
        quorate cert fetch {OPERATOR}
        quorate cert sign renewals.json --dir authority --yes
        quorate cert publish renewals.certificates {OPERATOR}
    """)
    assert node.execute("quorate cert renew /data/tls").startswith("renewed")
    assert node.execute("cat /data/tls/tls.key") != old_key
    run("kubectl delete pod/quorate-node-3-0")
    installation.start("east", "quorate-node-3").wait_until_ready()
    wait_for("the node with its new key", lambda: connected_nodes() == 3)


def archive(installation: Installation) -> None:
    """Fills a segment of the coordinator's audit log with denied requests, and archives it."""
    installation.follow("north", "Archiving an audit log")
    coordinator = installation.start("north", "quorate-coordinator")
    coordinator.wait_until_ready()
    wait_for("the nodes", lambda: connected_nodes() == 3)
    transfer = f'quorate transfer --wallet hot --amount "99 ETH" --to {RECIPIENT} {PAYROLL}'
    # Each request gets an entry for its submission, and one for its denial.
    for number in range(SEGMENT_ENTRIES // 2):
        attempt(f"{transfer} --idempotency-key denied-{number}")

    def has_archived() -> bool:
        installation.follow("north", "Archiving an audit log", 1)
        return "audit" in coordinator.execute("ls /archive").split()

    # Only entries that a node has cosigned are archived.
    wait_for("the archive", has_archived)
    verify = "quorate audit verify --config /etc/quorate/coordinator.toml --archive /archive/audit"
    assert "the log is intact" in coordinator.execute(verify)


def restore(installation: Installation) -> None:
    """Empties the volume of node 2, and restores the node from its automatic backups."""
    installation.follow("south", "A node", 2)
    run("quorate backup split --recovery-key recovery.key --parts 3 --needed 2 --out parts; cp parts/part-*.txt south")
    run(f"helm upgrade node-2 {guards.CHART} --reuse-values --set node.maintenance=true")
    node = installation.start("south", "quorate-node-2")
    node.execute("sh -c 'rm -r /data/*'")

    installation.follow("south", "Restoring a node")
    installation.start("south", "quorate-node-2").wait_until_ready()
    wait_for("the restored node", lambda: connected_nodes() == 3)
    assert "hot" in node.execute("quorate-node share list --config /etc/quorate/node.toml")


def freeze(installation: Installation) -> None:
    """Freezes node 1 while the coordinator is in maintenance mode, which the coordinator then leaves."""
    maintenance = f"helm upgrade -n north coordinator {guards.CHART} --reuse-values --set coordinator.maintenance"
    assert "is in maintenance mode" in run(f"{maintenance}=true")
    installation.start("north", "quorate-coordinator")
    alice = "--cluster alice/cluster.toml --person alice --signing-key alice/alice.key --credential key"
    run(f"quorate freeze --out north/alice.freeze {alice}")
    installation.follow("north", "Freezing without the coordinator")

    run(f"{maintenance}=false")
    installation.start("north", "quorate-coordinator").wait_until_ready()
    wait_for("the freeze", lambda: re.search("node 1 .*frozen", attempt(f"quorate cluster status {OPERATOR}").stdout))


def check(runtime: Runtime) -> None:
    say("Kubernetes: images, the API server and founding")
    installation = Installation(runtime)
    guards.check_values()
    control_plane.start(runtime)
    overrides.check()
    found()
    start_chain(runtime)

    say("Kubernetes: a node in each namespace, and the coordinator")
    runtime.add_host("coord.example.com", runtime.ipv6_address("quorate-coordinator-0"))
    runtime.add_host("pay.example.com", runtime.address("quorate-coordinator-0"))
    for index, organisation in enumerate(ORGANISATIONS, 1):
        installation.follow(organisation, "Kubernetes")
        run(f"kubectl create serviceaccount quorate-node-{index}")
        installation.follow(organisation, "A node")
        installation.follow(organisation, "A node", 1)
        installation.start(organisation, f"quorate-node-{index}").wait_until_ready()
    installation.follow("north", "The coordinator")
    installation.start("north", "quorate-coordinator").wait_until_ready()
    wait_for("the nodes", lambda: connected_nodes() == 3)
    assert succeeds("curl --fail --silent --cacert north/web.pem https://pay.example.com:8443/console/enrol")
    overrides.check_openshift(installation.pods["quorate-node-2"])
    overrides.check_cloud_identity(installation.pods["quorate-node-3"])

    say("Kubernetes: the relayer, the watcher and a transfer")
    sign_first_policy()
    installation.follow("east", "The relayer and the watcher")
    for service in ("quorate-relayer", "quorate-watcher"):
        installation.start("east", service).wait_until_ready()
        run(installation.pods[service].translate(relayer_check(service)))
    pay(1)

    say("Kubernetes: guards")
    node = installation.pods["quorate-node-1"]
    with chdir("north"):
        guards.check_admission(node)
    for pod in installation.pods.values():
        guards.check_selectors(pod)
    second = node.translate(f"kubectl exec {node.name} -- quorate-node run --config /etc/quorate/node.toml")
    assert is_refused(second, "in use")

    say("Kubernetes: a backup, a renewal without a restart, and a replaced pod")
    installation.follow("north", "A node", 2)
    run(f"tar --extract --file north/backups.tar; quorate backup verify backups {OPERATOR}")
    renew(installation)
    run("kubectl delete -n south pod/quorate-node-2-0")
    installation.start("south", "quorate-node-2").wait_until_ready()
    wait_for("the replaced node", lambda: connected_nodes() == 3)
    pay(2)
    for pod in installation.pods.values():
        pod.wait_until_ready()

    say("Kubernetes: a renewal in the pod, an archive, a restore and a freeze")
    renew_in_pod(installation)
    archive(installation)
    restore(installation)
    freeze(installation)


def relayer_check(service: str) -> str:
    config = f"/etc/quorate/{service.removeprefix('quorate-')}.toml"
    return f"kubectl exec {service}-0 -- quorate relayer check --config {config}"
