"""A minimal container runtime: an image's files, user and entry point, a read-only root, and one bridge network."""

import json
import os
import shlex
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from shell import TIMEOUT_SECONDS, run, wait_for

# From the range that RFC 5737 reserves for documentation.
SUBNET = "192.0.2"
HOST_ADDRESS = f"{SUBNET}.1"
# From the range that RFC 3849 reserves for documentation.
IPV6_PREFIX = "2001:db8::"
SEARCH_PATH = "/tools:/usr/local/bin:/usr/bin:/bin"


@dataclass
class Image:
    root: Path
    user: str
    workdir: str
    entrypoint: list[str]
    # Read-only folders of the host, by their path in the container.
    binds: dict[str, Path] = field(default_factory=dict)


@dataclass
class Container:
    name: str
    image: Image
    command: list[str]
    # The name of its network namespace.
    network: str
    # `UID:GID`, or `UID:GID:SUPPLEMENTARY_GID`.
    user: str
    environment: dict[str, str]
    writable: dict[str, Path]
    read_only: dict[str, Path]


class Runtime:
    def __init__(self, work: Path) -> None:
        self.work, self.state = work, work / "run"
        self.addresses: dict[str, str] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.hosts = self.state / "hosts"
        run(f"mount -t tmpfs tmpfs /run; mount -t tmpfs -o mode=700 tmpfs {self.state}; mkdir {self.state}/logs")
        self.hosts.write_text("127.0.0.1 localhost\n")
        run(f"mount --bind {self.hosts} /etc/hosts; ip link set lo up")
        run(f"ip link add bridge0 type bridge; ip addr add {HOST_ADDRESS}/24 dev bridge0; ip link set bridge0 up")
        run(f"ip addr add {IPV6_PREFIX}1/64 dev bridge0 nodad")
        self.buildah = f"buildah --root {self.state}/images --runroot /run/images --storage-driver overlay"
        base = run(f"{self.buildah} from scratch").strip()
        run(f"{self.buildah} add {base} {work}/base.tar; {self.buildah} commit --rm {base} localhost/base")

    def build(self, containerfile: Path, context: Path, target: str = "", **arguments: str) -> Image:
        """Builds an image on the test's base image. `arguments` are the values of its `ARG` instructions."""
        options = f"--quiet --layers --pull-never --isolation chroot --target '{target}' --file {containerfile}"
        for name, value in ({"BASE": "localhost/base"} | arguments).items():
            options += f" --build-arg {name}={value}"
        image = run(f"{self.buildah} build {options} {context}").split()[-1]
        config = json.loads(run(f"{self.buildah} inspect --type image {image}"))["OCIv1"]["config"]
        root = run(f"{self.buildah} mount $({self.buildah} from --pull-never {image})").strip()
        return Image(Path(root), config["User"], config["WorkingDir"], config["Entrypoint"])

    def address(self, network: str) -> str:
        """Returns the address of a network namespace, which is created at first use."""
        if network not in self.addresses:
            number = len(self.addresses) + 2
            self.addresses[network] = f"{SUBNET}.{number}"
            run(f"""
                ip netns add {network}
                ip link add veth{number} master bridge0 up type veth peer name eth0 netns {network}
                ip -n {network} addr add {self.addresses[network]}/24 dev eth0
                ip -n {network} addr add {IPV6_PREFIX}{number}/64 dev eth0 nodad
                ip -n {network} link set eth0 up
                ip -n {network} link set lo up
            """)
        return self.addresses[network]

    def ipv6_address(self, network: str) -> str:
        return IPV6_PREFIX + self.address(network).removeprefix(f"{SUBNET}.")

    def add_host(self, name: str, address: str) -> None:
        with self.hosts.open("a") as hosts:
            hosts.write(f"{address} {name}\n")

    def command_line(self, container: Container) -> str:
        """Returns a shell command that runs the container in the foreground."""
        self.address(container.network)
        image = container.image
        words = ["nsenter", f"--net=/run/netns/{container.network}", "bwrap", "--unshare-pid", "--as-pid-1"]
        words += ["--bind", str(image.root), "/", "--dev", "/dev", "--proc", "/proc"]
        for target, source in (image.binds | container.read_only | {"/etc/hosts": self.hosts}).items():
            words += ["--ro-bind", str(source), target]
        for target, source in container.writable.items():
            words += ["--bind", str(source), target]
        words += ["--remount-ro", "/", "--chdir", image.workdir, "--clearenv"]
        for name, value in ({"PATH": SEARCH_PATH} | container.environment).items():
            words += ["--setenv", name, value]
        user, group, *supplementary = container.user.split(":")
        assert user != "0", f"{container.name} runs as root"
        words += ["setpriv", "--reuid", user, "--regid", group, "--groups", ",".join([group, *supplementary])]
        words += ["--no-new-privs"]
        return shlex.join([*words, "--bounding-set", "-all", "--inh-caps", "-all", *container.command])

    def start(self, container: Container) -> None:
        self.spawn(container.name, self.command_line(container))

    def spawn(self, name: str, command: str) -> None:
        with (self.state / "logs" / name).open("a") as log:
            arguments = shlex.split(command)
            self.processes[name] = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, name: str, signal_number: int = signal.SIGTERM) -> int:
        """Signals a container's process 1, and returns its exit code."""
        process = self.processes.pop(name)
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        wait_for(f"{name} to start", lambda: process.poll() is not None or children.read_text())
        if process.poll() is None:
            os.kill(int(children.read_text()), signal_number)
        return process.wait(TIMEOUT_SECONDS)

    def folder(self, name: str, owner: str, mode: int) -> Path:
        """Returns a volume's folder, which is created at first use."""
        path = self.state / "volumes" / name
        if not path.exists():
            run(f"mkdir -p {path}; chown {owner} {path}; chmod {mode:o} {path}")
        return path

    def print_logs(self) -> None:
        for log in sorted((self.state / "logs").iterdir()):
            print(f"--- {log.name}", *(line[:300] for line in log.read_text().splitlines()[-5:]), sep="\n")
