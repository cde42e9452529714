#!/usr/bin/env bash
# Uses the crates as an external program would: from their packages, and by their original names from git.
# The git check sees only committed changes. Honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Checks a program with the first complete example of the core's README, where the core is called $1, and with the dependencies on standard input.
# Using our versions and profiles avoids recompiling the C code of the release build.
check() {
  mkdir -p "$work/program/src"
  {
    printf '[package]\nname = "program"\nedition = "2024"\n[dependencies]\ned25519-dalek = { version = "3", default-features = false }\n'
    cat
    sed -n '/^\[profile.release\]/,$p' Cargo.toml
  } >"$work/program/Cargo.toml"
  awk '/^```rust$/ { inside = 1; next } inside && /^```/ { exit } inside' mpc-core/README.md | sed "s/quorate_core/$1/" >"$work/program/src/main.rs"
  cp Cargo.lock "$work/program/"
  cargo check --quiet --release --manifest-path "$work/program/Cargo.toml"
}

cargo package --quiet --workspace --exclude benches --no-verify --exclude-lockfile --allow-dirty --target-dir "$work"
for package in "$work"/package/*.crate; do tar -xzf "$package" -C "$work"; done
{
  printf 'quorate = "0.1"\nquorate-core = "0.1"\n[patch.crates-io]\n'
  for folder in "$work"/quorate-*; do
    test -s "$folder/README.md" -a -s "$folder/LICENSE-MIT" -a -s "$folder/LICENSE-APACHE"
    printf '%s = { path = "%s" }\n' "$(basename "${folder%-*}")" "$folder"
  done
} | check quorate_core
echo "a program compiles against the packages"

# Use a separate repository, because this one may be a shallow clone.
git init --quiet "$work/repository"
git archive HEAD | tar -x -C "$work/repository"
git -C "$work/repository" add --all
git -C "$work/repository" -c user.name=gate -c user.email=gate@localhost -c commit.gpgsign=false commit --quiet --message "The tree"
for manifest in crates/aliases/*/Cargo.toml; do
  printf '%s = { git = "file://%s" }\n' "$(basename "$(dirname "$manifest")")" "$work/repository"
done | check mpc_core
echo "a program compiles against the original crate names, from git"
