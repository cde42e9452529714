#!/usr/bin/env bash
# Builds the library for this machine, and completes the package in bindings/python with it and the generated module.
set -euo pipefail
# shellcheck source=bindings/tools/native.sh
source "$(dirname "$0")/../tools/native.sh"
generate python python/src/quorate_wallet
cp "$library" "$bindings/python/src/quorate_wallet/"
