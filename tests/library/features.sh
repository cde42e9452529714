#!/usr/bin/env bash
# Compiles the libraries with fewer features than the workspace gives them; a warning fails. Also builds light.rs, a backend that uses the client with
# no features, as debug/light in the target folder. Honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp Cargo.lock "$work/"
cat >"$work/Cargo.toml" <<END
[package]
name = "light"
edition = "2024"
[[bin]]
name = "light"
path = "$PWD/tests/library/light.rs"
[dependencies]
quorate-client = { path = "$PWD/clients/rust", default-features = false }
quorate-policy = { path = "$PWD/policy", default-features = false }
quorate-proto = { package = "quorate-proto", path = "$PWD/proto", default-features = false }
ed25519-dalek = { version = "3", default-features = false }
hex = "0.4"
tokio = "1"
toml = { version = "1", default-features = false }
END
# With our profiles, it reuses many dependencies that the tests have built.
sed -n '/^\[profile.dev\]/,$p' Cargo.toml >>"$work/Cargo.toml"

# Cargo shows warnings only for our crates. Denying them with a flag would recompile every dependency.
silent() {
  if ! cargo "$@" --quiet --manifest-path "$work/Cargo.toml" 2>"$work/said" || grep -q -e '-->' "$work/said"; then
    cat "$work/said"
    exit 1
  fi
  echo "no warning: $* (${SECONDS}s)"
}

# Together with the workspace build, these compile every feature gate both on and off.
silent check --features quorate-client/bitcoin,quorate-client/solana,quorate-proto/pki
silent build
