"""Runs commands, and reads them from the guide."""

import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
GUIDE = ROOT / "docs/guides/containers.md"
TIMEOUT_SECONDS = 300
STARTED = time.monotonic()


def say(text: str) -> None:
    print(f"{time.monotonic() - STARTED:4.0f}s  {text}")


def attempt(command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    arguments = ["bash", "-o", "pipefail", "-ec", command]
    return subprocess.run(arguments, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)


def run(command: str, stdin: str = "") -> str:
    result = attempt(command, stdin)
    assert result.returncode == 0, f"`{command}` exited with {result.returncode}:\n{result.stdout}{result.stderr}"
    return result.stdout


def succeeds(command: str) -> bool:
    return attempt(command).returncode == 0


def is_refused(command: str, reason: str, stdin: str = "") -> bool:
    """Returns whether the command fails. It may fail only for this reason."""
    result = attempt(command, stdin)
    assert result.returncode == 0 or reason in result.stderr, f"`{command}` did not say {reason!r}:\n{result.stderr}"
    return result.returncode != 0


def wait_for(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.5)


def guide_blocks(heading: str, language: str) -> list[str]:
    """Returns the code blocks of one section of the guide."""
    sections = re.split(r"^##+ (.*)\n", GUIDE.read_text(), flags=re.MULTILINE)
    blocks = re.findall(rf"^```{language}\n(.*?)^```", sections[sections.index(heading) + 1], re.MULTILINE | re.DOTALL)
    return [block.replace("\\\n", "") for block in blocks]


def guide_values() -> dict[str, str]:
    """Returns the guide's values files, by the name in their first line."""
    return dict(re.findall(r"^```yaml\n# (\S+)\n(.*?)^```", GUIDE.read_text(), re.MULTILINE | re.DOTALL))
