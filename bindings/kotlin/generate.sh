#!/usr/bin/env bash
# Builds the library for this machine, and writes all Kotlin sources of the bindings to bindings/kotlin/build.
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_TARGET_DIR=$PWD/target
cargo build --locked
library=$(find target/debug -maxdepth 1 -name 'libquorate_device.so' -o -name 'libquorate_device.dylib')
cargo run --locked --package binding-tools --features kotlin --bin generate-kotlin \
  generate --language kotlin --no-format --out-dir kotlin/build "$library"
cp kotlin/src/*.kt kotlin/build/quorate/wallet/
