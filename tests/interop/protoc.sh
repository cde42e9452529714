#!/usr/bin/env bash
# Clients in other languages are generated from proto/ by the real protoc, which resolves names differently from the compiler that the
# tests use. This script generates Python code with protoc and has a Python client call a Python server.
#
#   tests/interop/protoc.sh VENV    a Python virtual environment, into which grpcio-tools is installed
set -euo pipefail
cd "$(dirname "$0")/../.."
python=${1:?name a Python virtual environment}/bin/python
generated=$(mktemp -d)
trap 'rm -rf "$generated"' EXIT

"$python" -m pip install --quiet --disable-pip-version-check "grpcio-tools==1.86.1"
"$python" -m grpc_tools.protoc --proto_path=proto/proto --python_out="$generated" --grpc_python_out="$generated" \
  proto/proto/quorate/v1/*.proto
PYTHONPATH=$generated "$python" tests/interop/protoc_client.py
