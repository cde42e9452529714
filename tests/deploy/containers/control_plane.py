"""Starts etcd, the API server and the controllers that create pods, on loopback."""

import json
import os
import secrets
from pathlib import Path

from runtime import HOST_ADDRESS, Runtime
from shell import run, succeeds, wait_for

# Group, version and kind of third-party resources. Their definitions here accept any content.
CUSTOM_RESOURCES = [
    ("snapshot.storage.k8s.io", "v1", "VolumeSnapshot"),
    ("groupsnapshot.storage.k8s.io", "v1beta1", "VolumeGroupSnapshot"),
    ("monitoring.coreos.com", "v1", "PodMonitor"),
]
# As in Kubernetes 1.35.0. With this gate, the controller does not replace a pod that is not ready.
FEATURE_GATES = "--feature-gates MaxUnavailableStatefulSet=true"


def start(runtime: Runtime) -> None:
    token, here = secrets.token_hex(), Path.cwd()
    Path("tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    run("openssl genrsa -out accounts.key 2048")
    runtime.spawn("etcd", "etcd --data-dir etcd")
    runtime.spawn(
        "kube-apiserver",
        f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --cert-dir api
            --advertise-address {HOST_ADDRESS} --endpoint-reconciler-type none --service-cluster-ip-range 10.0.0.0/24
            --token-auth-file tokens.csv --authorization-mode RBAC --service-account-issuer https://example.com
            --service-account-key-file accounts.key --service-account-signing-key-file accounts.key {FEATURE_GATES}""",
    )
    os.environ["KUBECONFIG"] = f"{here}/kubeconfig"
    wait_for("the API server's certificate", Path("api/apiserver.crt").exists)
    run(f"""
        kubectl config set-cluster test --server https://127.0.0.1:6443 --certificate-authority {here}/api/apiserver.crt
        kubectl config set-credentials admin --token {token}
        kubectl config set-context test --cluster test --user admin
        kubectl config use-context test
    """)
    wait_for("the API server", lambda: succeeds("kubectl get --raw /readyz"))
    for resource in CUSTOM_RESOURCES:
        run("kubectl create --filename -", json.dumps(definition(*resource)))
    runtime.spawn(
        "kube-controller-manager",
        f"""kube-controller-manager --kubeconfig {here}/kubeconfig --secure-port 0 --leader-elect=false
            --controllers statefulset-controller,serviceaccount-controller {FEATURE_GATES}""",
    )


def definition(group: str, version: str, kind: str) -> dict[str, object]:
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}", "annotations": {"api-approved.kubernetes.io": "unapproved, a test"}},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
        },
    }
