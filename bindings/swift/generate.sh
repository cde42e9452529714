#!/usr/bin/env bash
# Builds the library for this machine, and writes the Swift source, its C header and the module map to bindings/swift/build.
set -euo pipefail
# shellcheck source=bindings/tools/native.sh
source "$(dirname "$0")/../tools/native.sh"
generate swift swift/build
