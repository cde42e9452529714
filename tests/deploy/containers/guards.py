"""Checks what the chart and the API server refuse. Each refusal has a control that is accepted."""

import copy
import json
from typing import Any

from kubelet import Pod, get
from shell import ROOT, is_refused, run, wait_for

CHART = f"{ROOT}/deploy/helm"
RECOVERY_KEY = "ab" * 32


def check_values() -> None:
    valid = f"node.enabled=true,node.index=1,images.node=image,node.backup.recipients={{{RECOVERY_KEY}}}"
    run(f"helm lint --strict --kube-version 1.32.0 {CHART} --set {valid}")
    for values, reason in [
        ("node.enabled=false", "no service is enabled"),
        ("node.index=0", "node.index is not set"),
        ("node.index=33", "index"),
        ("node.replicas=2", "replicas"),
        ("node.storage.accessMode=ReadWriteMany", "accessMode"),
        ("node.backup.recipients={recovery.key}", "recipients"),
        ("node.backup.recipients=null", "node.backup.recipients is empty"),
        ("node.config.store=other.db", "node.config.store is set by the chart"),
        ("node.config.metrics.listen=127.0.0.1:1", "node.config.metrics.listen has another port"),
        ("node.podTemplate.serviceAccountName=kms", "serviceAccountName"),
        ("node.podTemplate.spec.containers[0].name=quorate", "name it node"),
        ("node.podTemplate.spec.volumes={archive}", "which is not a map"),
        ("coordinator.enabled=true,images.quorate=image,coordinator.service.selector.a=b", "selector is set by"),
        ("relayer.enabled=true", "images.quorate is not set"),
        ("metrics.podMonitor.enabled=true", "metrics.from is empty"),
    ]:
        assert is_refused(f"helm template --kube-version 1.32.0 {CHART} --set {valid},{values}", reason), values


def check_admission(node: Pod) -> None:
    namespace, claim = node.namespace, f"data-{node.name}"
    create = f"kubectl create -n {namespace} --dry-run=server --filename -"

    def manifest(version: str, kind: str, name: str, spec: object) -> str:
        return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec})

    def pod(claim_name: str, **security: object) -> str:
        spec = copy.deepcopy(node.manifest["spec"])
        spec["containers"][0]["securityContext"] |= security
        next(it for it in spec["volumes"] if it["name"] == "data")["persistentVolumeClaim"]["claimName"] = claim_name
        return manifest("v1", "Pod", "second", spec)

    def volume(name: str, source: dict[str, str]) -> str:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "dataSource": source}
        return manifest("v1", "PersistentVolumeClaim", name, spec)

    def clone(source: str) -> str:
        return volume("copy", {"kind": "PersistentVolumeClaim", "name": source})

    def from_snapshot(name: str) -> str:
        return volume(name, {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "nightly"})

    def snapshot(source: str) -> str:
        spec = {"source": {"persistentVolumeClaimName": source}}
        return manifest("snapshot.storage.k8s.io/v1", "VolumeSnapshot", "nightly", spec)

    scale = f"kubectl scale -n {namespace} --dry-run=server statefulset/{node.service} --replicas"
    wait_for("the admission policy", lambda: is_refused(f"{scale} 2", "must not run twice"))
    run(f"{scale} 0")
    patch = f"kubectl patch -n {namespace} --dry-run=server statefulset/{node.service} --patch"
    assert is_refused(f"{patch} 'spec: {{replicas: 2}}'", "must not run twice")
    for refused, accepted, reason in [
        (pod("other", runAsUser=0), pod("other"), 'violates PodSecurity "restricted'),
        (pod(claim), pod("other"), f"only the pod {node.name} may mount"),
        (clone(claim), clone("other"), "must not be cloned"),
        (from_snapshot(claim), from_snapshot("other"), "filled from a copy"),
        (snapshot(claim), snapshot("other"), "must not have snapshots"),
    ]:
        assert is_refused(create, reason, refused), f"the API server accepted {refused}"
        run(create, accepted)
    group = manifest("groupsnapshot.storage.k8s.io/v1beta1", "VolumeGroupSnapshot", "nightly", {})
    assert is_refused(create, "a group snapshot could include", group)
    run(create.replace(f"-n {namespace}", "-n default"), group)
    again = f"helm install again {CHART} -n {namespace} --values node.yaml"
    assert is_refused(again, "cannot be imported into the current release")


def check_selectors(pod: Pod) -> None:
    """Checks that the objects that nothing here evaluates select the pod and its ports."""

    def selects(labels: dict[str, Any]) -> bool:
        return bool(labels) and labels.items() <= pod.manifest["metadata"]["labels"].items()

    policy = get(pod.namespace, f"networkpolicy/{pod.service}")["spec"]
    assert selects(policy["podSelector"]["matchLabels"]) and policy["policyTypes"] == ["Ingress", "Egress"]
    open_ports = {port["port"] for rule in policy["ingress"] if "from" not in rule for port in rule["ports"]}
    service = get(pod.namespace, f"service/{pod.service}")
    assert not service or selects(service["spec"]["selector"])
    assert open_ports == {pod.port(port["targetPort"]) for port in (service["spec"]["ports"] if service else [])}
    monitor = get(pod.namespace, f"podmonitor/{pod.service}")["spec"]
    assert selects(monitor["selector"]["matchLabels"])
    (scrape,) = (rule for rule in policy["ingress"] if "from" in rule)
    assert scrape["ports"][0]["port"] == pod.port(monitor["podMetricsEndpoints"][0]["port"])
