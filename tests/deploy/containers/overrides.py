"""Checks the objects that the API server stores for values that change a pod or the Service."""

import base64
import json
import tomllib
from typing import Any

from guards import CHART, RECOVERY_KEY
from kubelet import ASSIGNED_ID, Pod, get
from shell import run

NAMESPACE = "overrides"
ZONE_RULE = {"topologyKey": "topology.kubernetes.io/zone", "labelSelector": {"matchLabels": {"team": "custody"}}}


def install(**values: object) -> str:
    """Installs or upgrades one release with only these values, and returns Helm's output."""
    values["images"] = {"node": "image", "quorate": "image"}
    return run(f"helm upgrade --install test {CHART} -n {NAMESPACE} --create-namespace --values -", json.dumps(values))


def node(**values: object) -> dict[str, object]:
    return {"enabled": True, "index": 1, "admissionPolicy": False, "backup": {"recipients": [RECOVERY_KEY]}, **values}


def template(service: str) -> Any:
    return get(NAMESPACE, f"statefulset/{service}")["spec"]["template"]


def by_name(items: list[Any]) -> dict[str, Any]:
    return {item["name"]: item for item in items}


def check_merge() -> None:
    container = {
        "name": "node",
        "env": [{"name": "SQLITE_TMPDIR", "value": "/tmp"}, {"name": "AWS_REGION", "value": "eu-west-1"}],
        "volumeMounts": [{"name": "tmp", "mountPath": "/home"}],
        "readinessProbe": {"periodSeconds": 7},
        "livenessProbe": None,
    }
    spec = {
        "containers": [{"name": "agent", "image": "agent"}, container],
        "volumes": [{"name": "tmp", "emptyDir": {"sizeLimit": "1Gi"}}],
        "securityContext": {"runAsUser": ASSIGNED_ID},
        "automountServiceAccountToken": True,
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [ZONE_RULE]}},
    }
    override = {"metadata": {"annotations": {"vault.hashicorp.com/agent-inject": "true"}}, "spec": spec}
    install(node=node(podTemplate=override))

    pod = template("quorate-node-1")
    assert {"checksum/config", "vault.hashicorp.com/agent-inject"} <= pod["metadata"]["annotations"].keys()
    assert pod["spec"]["securityContext"].items() >= {"runAsUser": ASSIGNED_ID, "runAsNonRoot": True}.items()
    assert pod["spec"]["automountServiceAccountToken"]
    assert by_name(pod["spec"]["volumes"])["tmp"]["emptyDir"] == {"medium": "Memory", "sizeLimit": "1Gi"}
    host_rule, zone_rule = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert host_rule["topologyKey"] == "kubernetes.io/hostname" and zone_rule == ZONE_RULE
    merged, sidecar = pod["spec"]["containers"]
    assert merged["env"] == container["env"] and sidecar["name"] == "agent"
    mounts = [mount["mountPath"] for mount in merged["volumeMounts"]]
    assert mounts == ["/etc/quorate", "/data", "/backups", "/tmp", "/home"]
    assert merged["readinessProbe"]["periodSeconds"] == 7 and "livenessProbe" not in merged

    install(node=node(podTemplate=override, maintenance=True))
    idle = template("quorate-node-1")["spec"]["containers"][0]
    assert idle["command"] == ["sleep", "infinity"] and "readinessProbe" not in idle and idle["env"] == container["env"]


def check_deprecated_values() -> None:
    old, new = ({"key": key, "operator": "Exists"} for key in ("old", "new"))
    override = {"spec": {"nodeSelector": {"zone": "a"}, "tolerations": [new]}}
    notes = install(node=node(nodeSelector={"pool": "custody"}, tolerations=[old], podTemplate=override))
    assert "node.nodeSelector is deprecated" in notes and "node.tolerations is deprecated" in notes
    spec = template("quorate-node-1")["spec"]
    assert spec["nodeSelector"] == {"pool": "custody", "zone": "a"} and spec["tolerations"] == [old, new]


def check_service_and_listeners() -> None:
    fields = {
        "type": "LoadBalancer",
        "externalTrafficPolicy": "Local",
        "loadBalancerSourceRanges": ["198.51.100.0/24"],
        "ipFamilyPolicy": "PreferDualStack",
    }
    ports = [{"name": "http", "port": 443, "nodePort": 30443}]
    metadata = {"labels": {"team": "custody"}, "annotations": {"example.com/internal": "true"}}
    config = {"listen": "0.0.0.0:7443", "http": {"tls": "files"}}
    install(coordinator={"enabled": True, "service": {**fields, **metadata, "ports": ports}, "config": config})

    service = get(NAMESPACE, "service/quorate-coordinator")
    assert service["spec"].items() >= fields.items()
    assert all(service["metadata"][key].items() >= given.items() for key, given in metadata.items())
    grpc, http = service["spec"]["ports"]
    assert grpc["port"] == 7443 and http.items() >= {**ports[0], "targetPort": "http"}.items()
    encoded = get(NAMESPACE, "secret/quorate-coordinator-config")["data"]["coordinator.toml"]
    written = tomllib.loads(base64.b64decode(encoded).decode())
    assert (written["listen"], written["http"]["listen"]) == ("0.0.0.0:7443", "[::]:8443")


def check() -> None:
    check_merge()
    check_deprecated_values()
    check_service_and_listeners()


def check_openshift(pod: Pod) -> None:
    """Checks a pod that the `restricted` level has admitted. OpenShift's own admission is absent."""
    assert not pod.manifest["spec"]["securityContext"].keys() & {"runAsUser", "runAsGroup", "fsGroup"}
    assert pod.execute("stat --format %u /data/node.db").strip() == str(ASSIGNED_ID)
    dns = get(pod.namespace, f"networkpolicy/{pod.service}")["spec"]["egress"][-1]
    assert {port["port"] for port in dns["ports"]} == {5353}


def check_cloud_identity(pod: Pod) -> None:
    """Checks the fields that a cloud's identity webhook reads. The webhook is absent."""
    assert pod.manifest["spec"]["serviceAccountName"] == pod.service
    assert pod.manifest["metadata"]["labels"]["azure.workload.identity/use"] == "true"
