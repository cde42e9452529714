#!/usr/bin/env bash
# Builds the library for this machine, and writes all Kotlin sources of the bindings to bindings/kotlin/build.
set -euo pipefail
# shellcheck source=bindings/tools/native.sh
source "$(dirname "$0")/../tools/native.sh"
generate kotlin kotlin/build
cp "$bindings"/kotlin/src/*.kt "$bindings/kotlin/build/quorate/wallet/"
