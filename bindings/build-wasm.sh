#!/usr/bin/env bash
# Builds a crate of this workspace for WebAssembly, and writes the module with its JavaScript side to a folder.
#
#   bindings/build-wasm.sh CRATE FOLDER
set -euo pipefail
crate=${1:?name a crate} folder=${2:?name a folder}
bindings=$(cd "$(dirname "$0")" && pwd)
# Cargo applies LTO only if the module is the crate's only output.
"$bindings/cargo-wasm.sh" rustc --release --package "$crate" --lib --crate-type cdylib
cargo run --locked --manifest-path "$bindings/Cargo.toml" --target-dir "$bindings/target" --package binding-tools \
  --features javascript --bin generate-javascript "$bindings/target/wasm/wasm32-unknown-unknown/release/${crate//-/_}.wasm" "$folder"
