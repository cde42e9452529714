"""Runs the Compose trial from the model that Compose itself derives from the file."""

import json
import os
import shlex
import signal
from pathlib import Path
from typing import Any

from runtime import Container, Image, Runtime
from shell import ROOT, TIMEOUT_SECONDS, guide_blocks, run, say, succeeds, wait_for

# The keys of a service that `Project` models or that change nothing in it. A new key must be modelled first.
KNOWN_KEYS = {
    *("image", "build", "pull_policy", "entrypoint", "command", "environment", "volumes", "tmpfs", "depends_on"),
    *("network_mode", "networks", "ports", "profiles", "restart", "stop_grace_period"),
    *("read_only", "cap_drop", "security_opt"),
}
RUST_IMAGE = "localhost/rust"
# Checks that the build context has the workspace but no build output, and delivers the programs under test.
MOCK_CARGO = """#!/bin/sh -e
test -f Cargo.lock
test -d policy/src/rules/document/target
mkdir target
cp -r /prebuilt/bin target/release
"""


def create_rust_image(runtime: Runtime) -> None:
    """Creates a mock of Rust's image, so that the build stage runs without a registry and without compiling."""
    Path("cargo").write_text(MOCK_CARGO)
    run(f"""
        container=$({runtime.buildah} from --pull-never localhost/base)
        {runtime.buildah} add $container {runtime.work}/dist/quorate-*.tar.gz /prebuilt
        {runtime.buildah} copy --chmod 755 $container cargo /usr/bin/
        {runtime.buildah} commit --rm $container {RUST_IMAGE}
    """)


class Project:
    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        create_rust_image(runtime)
        model = run(f"docker-compose --file {ROOT}/deploy/compose/compose.yaml --profile cli config --format json")
        self.services: dict[str, Any] = json.loads(model)["services"]
        self.images = {it["image"]: self.build(it["build"]) for it in self.services.values() if "build" in it}
        self.containers = {name: self.container(name) for name in self.services}

    def build(self, build: dict[str, Any]) -> Image:
        containerfile = Path(build["context"], build["dockerfile"]).resolve()
        assert containerfile.is_file(), f"{containerfile} does not exist"
        if Path(build["context"]) == ROOT:
            return self.runtime.build(containerfile, ROOT, build.get("target", ""), RUST=RUST_IMAGE, **build["args"])
        # The base of the tools' image is in a registry, so the host's programs stand in.
        root = self.runtime.folder("tools-image", "0:0", 0o755)
        run(f"cd {root}; ln -s usr/{{bin,lib,lib64}} .; install -d -o 65532 -g 65532 data")
        run(f"install -D {os.environ['QUORATE_ANVIL']} {root}/tools/anvil")
        return Image(root, "65532:65532", "/data", [], {"/usr": Path("/usr")})

    def container(self, name: str) -> Container:
        service = self.services[name]
        assert service.keys() <= KNOWN_KEYS, f"{name} has keys that are not modelled: {service.keys() - KNOWN_KEYS}"
        assert service["read_only"] and service["cap_drop"] == ["ALL"], f"{name} has more rights than it is tested with"
        image = self.images[service["image"]]
        writable = {path: self.runtime.folder(f"{name}-tmp", "0:0", 0o1777) for path in service["tmpfs"]}
        read_only = {}
        for volume in service.get("volumes", []):
            if volume["type"] == "bind":
                read_only[volume["target"]] = Path(volume["source"])
            else:
                # An engine gives a new volume the owner of the image's folder.
                folder = (image.root / volume["target"].lstrip("/")).stat()
                owner = f"{folder.st_uid}:{folder.st_gid}"
                writable[volume["target"]] = self.runtime.folder(volume["source"], owner, folder.st_mode & 0o777)
        network = service.get("network_mode", name).removeprefix("service:")
        if network == name:
            self.runtime.add_host(name, self.runtime.address(name))
        command = (service["entrypoint"] or image.entrypoint) + (service["command"] or [])
        return Container(name, image, command, network, image.user, service.get("environment", {}), writable, read_only)

    def start(self, name: str) -> None:
        if name in self.runtime.processes:
            return
        for dependency, rule in self.services[name].get("depends_on", {}).items():
            self.start(dependency)
            if rule["condition"] == "service_completed_successfully":
                assert self.runtime.processes[dependency].wait(TIMEOUT_SECONDS) == 0, f"{dependency} failed"
        self.runtime.start(self.containers[name])

    def up(self) -> None:
        for name, service in self.services.items():
            if "profiles" not in service:
                self.start(name)

    def down(self) -> None:
        for name in reversed(list(self.runtime.processes)):
            if self.services[name]["restart"] == "no":
                assert self.runtime.processes.pop(name).wait(TIMEOUT_SECONDS) == 0, f"{name} failed"
            else:
                code = self.runtime.stop(name)
                assert code in (0, 128 + signal.SIGTERM), f"{name} exited with {code}"

    def translate(self, line: str) -> str:
        """Returns the shell command that stands for a `docker compose run` of the CLI."""
        options, _, arguments = line.partition(" cli ")
        assert shlex.split(options)[:4] == ["docker", "compose", "run", "--rm"], f"`{line}` is not modelled"
        return f"{self.runtime.command_line(self.containers['cli'])} {arguments}"


def check(runtime: Runtime) -> None:
    say("Compose: images")
    project = Project(runtime)
    payment, enrollment = guide_blocks("A trial with Compose", "sh")
    up, transfer, books = payment.splitlines()
    assert up == "docker compose up --build --detach"

    say("Compose: first start, a transfer and the books")
    project.up()
    run(project.translate(transfer))
    wait_for("the deposit's row", lambda: succeeds(f"{project.translate(books)} | grep -w deposit"))

    say("Compose: the console, through its published port")
    (port,) = project.services["coordinator"]["ports"]
    assert port["host_ip"] == "127.0.0.1"
    forward = f"--connect-to localhost:{port['published']}:coordinator:{port['target']}"
    assert "passkey" in run(f"curl --fail --silent --show-error {forward} http://localhost:8080/console/enrol")
    # An SSH key stands in for the passkey, which needs a browser.
    run("ssh-keygen -q -t ed25519 -N '' -f alice; mv alice.pub passkey.toml")
    add, sign = enrollment.splitlines()
    # Standard input is a pipe that belongs to the container's user, as with an engine.
    add, source = add.split(" < ")
    proposal = json.loads(run(f"cat {source} | {{ chown 65532 /proc/self/fd/0; {project.translate(add)} --json; }}"))
    run(f"{project.translate(sign)} {proposal['proposals'][0]['id']} --yes")

    say("Compose: second start, and another transfer")
    project.down()
    project.up()
    status = project.translate("docker compose run --rm cli cluster status")
    wait_for("the nodes", lambda: succeeds(f"{status} | grep 'payments  *ready'"))
    run(project.translate(transfer.replace("first", "second")))
    project.down()
