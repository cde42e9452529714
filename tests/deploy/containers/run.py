"""The part of containers.sh that runs in its namespaces: run.py WORK_FOLDER [compose|kubernetes]."""

import os
import sys
from pathlib import Path

import compose
import kubernetes
from runtime import Runtime
from shell import say

CHECKS = {"compose": compose.check, "kubernetes": kubernetes.check}


def main() -> None:
    assert os.getpid() == 1, "this changes mounts and networks; start it with tests/deploy/containers.sh"
    runtime = Runtime(Path(sys.argv[1]))
    try:
        for name in sys.argv[2:] or CHECKS:
            (runtime.state / name).mkdir()
            os.chdir(runtime.state / name)
            CHECKS[name](runtime)
    except Exception:
        runtime.print_logs()
        raise
    say("done")


if __name__ == "__main__":
    main()
