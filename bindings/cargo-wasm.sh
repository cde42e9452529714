#!/usr/bin/env bash
# Runs a cargo command of this workspace for wasm32. If Rust lacks that target and micromamba is at hand, conda-forge's Rust is
# installed in the target folder.
#
#   bindings/cargo-wasm.sh COMMAND [ARGUMENT...]
#   bindings/cargo-wasm.sh --check    only makes sure that the target is installed
set -euo pipefail
cd "$(dirname "$0")"
target=wasm32-unknown-unknown toolchain=$PWD/target/rust options=(--locked)
if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
  if [ ! -d "$toolchain/lib/rustlib/$target" ]; then
    command -v micromamba >/dev/null || { echo "Rust cannot build WebAssembly; run: rustup target add $target" >&2 && exit 1; }
    echo "Installing Rust for WebAssembly from conda-forge" >&2
    micromamba create --quiet --yes --prefix "$toolchain" --channel conda-forge rust=1.96 "rust-std-$target=1.96" >&2
  fi
  PATH=$toolchain/bin:$PATH
  # conda-forge's Rust for this target is older than the one that the crates require.
  options+=(--ignore-rust-version)
fi
if [ "${1:-}" = --check ]; then exit; fi
# Without `cpubits`, k256 uses 64-bit limbs, whose products WebAssembly cannot compute in one instruction.
speed="'-Ctarget-feature=+simd128', '--cfg=cpubits=\"32\"'"
# The locations of panics would put the builder's folders into a published module.
paths="'--remap-path-prefix=${PWD%/*}=quorate', '--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=cargo'"
exec cargo "${1:?name a cargo command}" "${options[@]}" --target "$target" --target-dir target/wasm \
  --config "target.$target.rustflags=[$speed, $paths]" "${@:2}"
