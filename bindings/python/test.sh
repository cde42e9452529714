#!/usr/bin/env bash
# Installs the Python package into a virtual environment, lints it, and tests it. The arguments go to pytest.
# With QUORATE_WALLET_SERVER, the path of quorate-wallet-server, it also tests against that program.
set -euo pipefail
# shellcheck source=bindings/python/generate.sh
source "$(dirname "$0")/generate.sh"
cd "$bindings/python"
export PYTHONDONTWRITEBYTECODE=1 QUORATE_NATIVE_BUILD=$build

venv=$bindings/target/python
if [ ! -x "$venv/bin/pip" ]; then python3 -m venv "$venv"; fi
PATH=$venv/bin:$PATH
# The packages have the Python client's versions.
pip install --quiet --disable-pip-version-check --constraint ../../clients/python/requirements-dev.txt . \
  coincurve eth-account mypy pytest ruff

ruff check --no-cache
ruff format --no-cache --check
mypy --cache-dir "$venv/mypy" src tests
pytest -p no:cacheprovider -q "$@"
