#!/usr/bin/env bash
# Uses the crates as an external program would: from their packages.
# Honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Every member is packaged except the unpublished ones. Cargo drops the dev-dependencies on the testkit, because they name no version.
cargo package --quiet --workspace --exclude={benches,quickstart,released-programs,test-features,quorate-{cluster-testkit,core-tests,fuzz,testkit}} \
  --no-verify --exclude-lockfile --allow-dirty --target-dir "$work"
for package in "$work"/package/*.crate; do tar -xzf "$package" -C "$work"; done
for file in "$work"/quorate-*/Cargo.toml; do
  for required in "${file%/*}"/{README.md,LICENSE-MIT,LICENSE-APACHE}; do
    if [ ! -s "$required" ]; then echo "${required#"$work"/} is missing from the package; add it to the crate" >&2 && exit 1; fi
  done
done

# The program has the first complete example of the core's README, and the wallet backend. With our versions and profiles, it reuses many
# dependencies that the lints have checked.
program=$work/program
mkdir -p "$program/src/bin"
{
  printf '[package]\nname = "program"\nedition = "2024"\n[dependencies]\n'
  printf 'k256 = { version = "0.14", default-features = false }\ntempfile = "3"\ntokio = "1"\n'
  # Between them, these depend on the other libraries.
  printf '%s = "*"\n' quorate{,-core,-committee,-wallet-server}
  printf '[patch.crates-io]\n'
  for folder in "$work"/quorate-*; do
    printf '%s = { path = "%s" }\n' "$(basename "${folder%-*}")" "$folder"
  done
  sed -n '/^\[profile.dev\]/,$p' Cargo.toml
} >"$program/Cargo.toml"
cp Cargo.lock "$program/"
awk '/^```rust$/ { inside = 1; next } inside && /^```/ { exit } inside' mpc-core/README.md >"$program/src/bin/readme.rs"
cp libraries/wallet-server/examples/wallet_backend.rs "$program/src/bin/"

cargo check --quiet --manifest-path "$program/Cargo.toml"
echo "a program compiles against the packages"
