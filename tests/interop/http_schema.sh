#!/usr/bin/env bash
# Tests the HTTP API against its own OpenAPI document, and the examples of docs/reference/http-api.md.
#   tests/interop/http_schema.sh CONNECTION_FILE [VENV]   of `quorate demo --chain --console --keep-running`; VENV is an environment to install into
# Needs Python 3.11, curl, jq, openssl and xxd. Leaves the cluster as it was, except for two payments of 1 wei.
set -euo pipefail
connection=$(realpath -e "${1:?give the connection file of a running demo}")
root=$(realpath "$(dirname "$0")/../..")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
venv=$(realpath "${2:-$work/venv}")
if [ ! -d "$venv" ]; then python3 -m venv "$venv"; fi
"$venv/bin/pip" install --quiet --disable-pip-version-check "uv==0.14.1"
VIRTUAL_ENV=$venv UV_SYSTEM_CERTS=1 "$venv/bin/uv" pip install --quiet "schemathesis==4.32.5" "cryptography==51.0.1"
cd "$work"
cp "$connection" connection.toml
cp "$root/tests/interop/http_schema.py" .
export NO_COLOR=1 no_proxy=localhost

awk '/^```/ { inside = $0 == "```bash"; next } inside' "$root/docs/reference/http-api.md" >examples.sh
bash -euo pipefail examples.sh | tee examples.out
grep -qx released examples.out
"$venv/bin/python" http_schema.py

# Excluded checks: a schema cannot require a valid signature, and the hooks sign every call, including those meant to be unauthenticated.
origin=$(sed -n 's/^http = "\(.*\)"/\1/p' connection.toml)
SCHEMATHESIS_HOOKS=http_schema "$venv/bin/schemathesis" run "$origin/v1/openapi.json" --phases coverage,fuzzing --max-examples 5 --rate-limit 200/s \
  --generation-deterministic --suppress-health-check all --warnings off --generation-with-security-parameters false \
  --checks all --exclude-checks positive_data_acceptance,ignored_auth
