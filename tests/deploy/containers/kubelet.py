"""Starts the pods that the API server holds, with volumes laid out as a kubelet lays them out."""

import base64
import json
import shlex
import signal
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Any

from runtime import Container, Image, Runtime
from shell import run, succeeds, wait_for

# For a pod that names no user, OpenShift assigns an id like this one as its user and fsGroup. The primary group is 0.
ASSIGNED_ID = 1000640000


def get(namespace: str, resource: str) -> Any:
    """Returns an object of the API server, or None."""
    return json.loads(run(f"kubectl get -n {namespace} {resource} --ignore-not-found --output json") or "null")


class Pod:
    """The pod of one StatefulSet, across its replacements."""

    def __init__(self, runtime: Runtime, images: dict[str, Image], namespace: str, service: str) -> None:
        self.runtime, self.images, self.namespace, self.service = runtime, images, namespace, service
        self.name = f"{service}-0"
        self.hosts = [runtime.address(self.name), f"[{runtime.ipv6_address(self.name)}]"]
        self.manifest: Any = None

    def start(self) -> None:
        """Waits until the controller has created a new pod, and starts it in place of the old one."""
        old = self.manifest

        def is_new() -> bool:
            self.manifest = get(self.namespace, f"pod/{self.name}")
            return bool(self.manifest) and (not old or self.manifest["metadata"]["uid"] != old["metadata"]["uid"])

        wait_for(f"the pod {self.name}", is_new)
        if old and "livenessProbe" in old["spec"]["containers"][0]:
            assert self.runtime.stop(self.name) == 0, f"{self.name} did not stop cleanly"
        elif old:
            self.runtime.stop(self.name, signal.SIGKILL)
        self.update_secrets()
        self.runtime.start(self.container())
        self.report(is_ready="readinessProbe" not in self.manifest["spec"]["containers"][0])

    def report(self, is_ready: bool) -> None:
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}
        patch = json.dumps({"status": status})
        run(f"kubectl patch -n {self.namespace} pod/{self.name} --subresource status --patch '{patch}'")

    def update_secrets(self) -> None:
        for volume in self.manifest["spec"]["volumes"]:
            if "projected" in volume:
                self.project(volume["projected"], self.folder(volume))

    def container(self) -> Container:
        spec = self.manifest["spec"]
        (container,) = spec["containers"]
        assert container["securityContext"]["readOnlyRootFilesystem"], f"{self.name} has a writable root"
        security = spec["securityContext"]
        volumes = {volume["name"]: self.folder(volume) for volume in spec["volumes"]}
        mounts = container["volumeMounts"]
        return Container(
            self.name,
            self.images[container["image"]],
            container["command"],
            self.name,
            f"{security.get('runAsUser', ASSIGNED_ID)}:{security.get('runAsGroup', 0)}:{self.fs_group()}",
            {variable["name"]: variable["value"] for variable in container["env"]},
            {mount["mountPath"]: volumes[mount["name"]] for mount in mounts if not mount.get("readOnly")},
            {mount["mountPath"]: volumes[mount["name"]] for mount in mounts if mount.get("readOnly")},
        )

    def fs_group(self) -> int:
        return int(self.manifest["spec"]["securityContext"].get("fsGroup", ASSIGNED_ID))

    def folder(self, volume: Any) -> Path:
        group = self.fs_group()
        if claim := volume.get("persistentVolumeClaim"):
            return self.runtime.folder(claim["claimName"], f"0:{group}", 0o2775)
        return self.runtime.folder(f"{self.manifest['metadata']['uid']}-{volume['name']}", f"0:{group}", 0o3777)

    def project(self, projected: Any, folder: Path) -> None:
        """Writes the files into a new folder, and switches the link `..data` to it."""
        version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
        version.chmod(0o2755)
        for source in (source["secret"] for source in projected["sources"]):
            secret = get(self.namespace, f"secret/{source['name']}")
            assert secret or source.get("optional"), f"the Secret {source['name']} does not exist"
            for name, content in (secret["data"] if secret else {}).items():
                (version / name).write_bytes(base64.b64decode(content))
                (version / name).chmod(projected["defaultMode"])
                if not (folder / name).is_symlink():
                    (folder / name).symlink_to(f"..data/{name}")
        (folder / "..data_tmp").symlink_to(version.name)
        (folder / "..data_tmp").rename(folder / "..data")

    def port(self, name: str) -> int:
        (container,) = self.manifest["spec"]["containers"]
        return next(int(port["containerPort"]) for port in container["ports"] if port["name"] == name)

    def probe_command(self, probe: str) -> str:
        """Returns a command that succeeds if the probe does so over both IPv4 and IPv6."""
        request = self.manifest["spec"]["containers"][0][probe]["httpGet"]
        urls = (f"http://{host}:{self.port(request['port'])}{request['path']}" for host in self.hosts)
        return f"curl --fail --fail-early --silent {shlex.join(urls)}"

    def wait_until_ready(self) -> None:
        def has_started() -> bool:
            assert self.runtime.processes[self.name].poll() is None, f"{self.name} has exited"
            return succeeds(self.probe_command("startupProbe"))

        wait_for(f"{self.name} to start", has_started)
        run(f"{self.probe_command('readinessProbe')}; {self.probe_command('livenessProbe')}")
        self.report(is_ready=True)

    def execute(self, command: str) -> str:
        return run(self.translate(f"kubectl exec {self.name} -- {command}"))

    def translate(self, line: str) -> str:
        """Returns the shell command that stands for a `kubectl exec` in this pod."""
        pipe, _, arguments = line.partition("kubectl exec")
        options, _, command = arguments.partition(" -- ")
        assert shlex.split(options)[-1] == self.name, f"`{line}` names another pod"
        return f"{pipe}{self.runtime.command_line(replace(self.container(), command=[]))} {command}"
