"""Unary gRPC calls through curl, for the relayer's calls that the CLI does not make."""

import io
import re
import subprocess
from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from cluster import OWN
from party import Party
from waiting import DEADLINE_SECONDS, until
from world import World

#: The values of each field of a Protocol Buffers message, by field number.
Fields = dict[int, list[Any]]

_VARINT, _LENGTH_DELIMITED = 0, 2
#: The length of the compression flag and the size before each message.
_FRAME_HEADER = 5


def call(world: World, party: Party, method: str, request: bytes) -> Fields:
    """Calls the coordinator with a party's certificate. A refusal has no fields, and its status is in the history."""
    name = re.findall(r'server_name = "(.*)"', (party.home / OWN / "cluster.toml").read_text())[0]
    host = f"{name}:{world.cluster.port}"
    command = ["curl", "--disable", "--silent", "--show-error", "--http2", "--max-time", str(DEADLINE_SECONDS)]
    command += ["--noproxy", "*", "--resolve", f"{host}:127.0.0.1", "--dump-header", "/dev/stderr"]
    command += ["--cacert", "ca/ca.pem", "--cert", "client/tls.pem", "--key", "client/tls.key"]
    command += ["--header", "content-type: application/grpc", "--data-binary", "@-"]
    frame = len(request).to_bytes(_FRAME_HEADER, "big") + request
    url = f"https://{host}/quorate.v1.{method}"

    def attempt() -> subprocess.CompletedProcess[bytes] | None:
        done = subprocess.run([*command, url], cwd=party.home / OWN, input=frame, capture_output=True)
        world.history.record("grpc", party=party.name, method=method, exit=done.returncode, stderr=done.stderr.decode())
        return done if done.returncode == 0 else None

    # The coordinator closes a connection whose handshake is slow, as on a busy machine. A real relayer connects again.
    answered = until(f"the coordinator answers {method}", attempt)
    return _decode(answered.stdout[_FRAME_HEADER:])


def encode(fields: Mapping[int, int | str | bytes]) -> bytes:
    message = b""
    for number, value in fields.items():
        if isinstance(value, int):
            message += _varint(number << 3 | _VARINT) + _varint(value)
        else:
            data = value.encode() if isinstance(value, str) else value
            message += _varint(number << 3 | _LENGTH_DELIMITED) + _varint(len(data)) + data
    return message


def _decode(message: bytes) -> Fields:
    fields: Fields = defaultdict(list)
    stream = io.BytesIO(message)
    while stream.tell() < len(message):
        number, wire_type = divmod(_read_varint(stream), 8)
        value = _read_varint(stream)
        fields[number].append(stream.read(value) if wire_type == _LENGTH_DELIMITED else value)
    return fields


def _varint(number: int) -> bytes:
    rest, low = divmod(number, 0x80)
    return bytes([0x80 + low]) + _varint(rest) if rest else bytes([low])


def _read_varint(stream: io.BytesIO) -> int:
    has_more, low = divmod(stream.read(1)[0], 0x80)
    return low + 0x80 * _read_varint(stream) if has_more else low
