#!/usr/bin/env bash
# Uses the crates as an external program would: from their packages, and by their original names from git.
# The git check sees only committed changes. Honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mapfile -t aliases < <(printf '%s\n' crates/aliases/*/Cargo.toml | cut -d/ -f3)

# Writes a program in the folder $1 with the dependencies on standard input. It has the first complete example of the core's README under
# both names of the core. With our versions and profiles, it reuses many dependencies that the lints have checked.
program() {
  local core
  mkdir -p "$1/src/bin"
  {
    printf '[package]\nname = "program"\nedition = "2024"\n[dependencies]\ned25519-dalek = { version = "3", default-features = false }\n'
    cat
    sed -n '/^\[profile.dev\]/,$p' Cargo.toml
  } >"$1/Cargo.toml"
  for core in quorate_core mpc_core; do
    awk '/^```rust$/ { inside = 1; next } inside && /^```/ { exit } inside' mpc-core/README.md | sed "s/quorate_core/$core/" >"$1/src/bin/$core.rs"
  done
  cp Cargo.lock "$1/"
}

# Every member is packaged except the unpublished ones. Cargo drops the dev-dependencies on the testkit, because they name no version.
cargo package --quiet --workspace --exclude={all-chains,benches,quickstart,test-features,quorate-{cluster-testkit,core-tests,fuzz,testkit}} \
  --no-verify --exclude-lockfile --allow-dirty --target-dir "$work"
for package in "$work"/package/*.crate; do tar -xzf "$package" -C "$work"; done
for file in "$work"/quorate-*/Cargo.toml; do
  for required in "${file%/*}"/{README.md,LICENSE-MIT,LICENSE-APACHE}; do
    if [ ! -s "$required" ]; then echo "${required#"$work"/} is missing from the package; add it to the crate" >&2 && exit 1; fi
  done
done
# The aliases wrap the packages here, so that the workspace is compiled once for both checks.
cp -r crates/aliases "$work/"
sed -i -E '/^renamed = /s/path = "[^"]*"/version = "0.1"/' "$work"/aliases/*/Cargo.toml
{
  printf 'quorate-core = "0.1"\nquorate-committee = "0.1"\nquorate-wallet-server = "0.1"\ntempfile = "3"\ntokio = "1"\n'
  for alias in "${aliases[@]}"; do printf '%s = { path = "%s" }\n' "$alias" "$work/aliases/$alias"; done
  printf '[patch.crates-io]\n'
  for folder in "$work"/quorate-*; do
    printf '%s = { path = "%s" }\n' "$(basename "${folder%-*}")" "$folder"
  done
} | program "$work/from-packages"
cp crates/wallet-server/examples/wallet_backend.rs "$work/from-packages/src/bin/"
cargo check --quiet --manifest-path "$work/from-packages/Cargo.toml"
echo "a program compiles against the packages and their original names"

# Use a separate repository, because this one may be a shallow clone.
git init --quiet "$work/repository"
git archive HEAD | tar -x -C "$work/repository"
git -C "$work/repository" add --all
git -C "$work/repository" -c user.name=ci -c user.email=ci@localhost -c commit.gpgsign=false commit --quiet --message "The tree"
for alias in "${aliases[@]}"; do printf '%s = { git = "file://%s" }\n' "$alias" "$work/repository"; done | program "$work/from-git"
cargo metadata --quiet --format-version 1 --manifest-path "$work/from-git/Cargo.toml" >/dev/null
echo "the original crate names resolve from git"
