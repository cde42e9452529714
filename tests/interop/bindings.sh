#!/usr/bin/env bash
# Checks the npm package, the example wallet and the Kotlin bindings, and runs the core's vectors in wasm32.
#
#   tests/interop/bindings.sh [PART...]    the parts are: build lints package example kotlin vectors bench; the others need build
#
# Needs Node 26, chromium, clang, openssl, and Debian's libjna-java and libbcprov-java. Kotlin, ktlint and Rust for wasm32 come from
# conda-forge if they are missing. With $SCREENSHOTS, the example's screens are saved in that folder. The parts package and example build
# the ready server, unless $QUORATE_WALLET_SERVER has the absolute path of one.
# shellcheck disable=SC2317 # the parts are called indirectly
set -euo pipefail
cd "$(dirname "$0")/../../bindings"
export CARGO_TARGET_DIR=$PWD/target NO_COLOR=1 npm_config_{audit,fund,update_notifier}=false npm_config_prefer_offline=true
export QUORATE_ANVIL=${QUORATE_ANVIL:-$PWD/../examples/wallet/node_modules/.bin/anvil}

provide_ready_server() {
  if [ -n "${QUORATE_WALLET_SERVER:-}" ]; then return; fi
  cargo build --locked --manifest-path ../Cargo.toml --target-dir ../target --package quorate-wallet-server-cli
  export QUORATE_WALLET_SERVER=$PWD/../target/debug/quorate-wallet-server
}

check_build() {
  npm --prefix ../examples/wallet run --silent setup
  cargo build --locked
}

check_lints() {
  cargo fmt --check --package={quorate-device,wallet-test-server,binding-tools,wasm-peers,core-vectors}
  cargo clippy --locked --all-targets -- -D warnings
  cargo clippy --locked --package binding-tools --all-features -- -D warnings
  ./cargo-wasm.sh clippy --package={quorate-device,wasm-peers} -- -D warnings
  npm --prefix npm run --silent lint
  npm --prefix ../examples/wallet run --silent lint
}

check_package() {
  provide_ready_server
  cargo test --locked
  npm --prefix npm test --silent
}

check_example() {
  provide_ready_server
  npm --prefix ../examples/wallet test --silent
}

check_kotlin() (
  if ! command -v kotlinc >/dev/null || ! command -v ktlint >/dev/null; then
    # conda-forge's launchers need these variables.
    export CONDA_PREFIX=$PWD/target/kotlin JAVA_HOME=$PWD/target/kotlin/lib/jvm
    PATH=$CONDA_PREFIX/libexec/kotlin/bin:$JAVA_HOME/bin:$PATH:$CONDA_PREFIX/bin
    if [ ! -x "$CONDA_PREFIX/bin/ktlint" ]; then
      if ! command -v micromamba >/dev/null; then
        ../.ci/skips.sh report "Kotlin bindings" kotlin "install kotlinc and ktlint"
        return
      fi
      micromamba create --quiet --yes --prefix "$CONDA_PREFIX" --channel conda-forge kotlin ktlint >/dev/null
    fi
  fi
  ktlint kotlin/{src,test}/*.kt
  kotlin/test.sh
)

check_vectors() {
  CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUNNER=$PWD/vectors/run.sh ./cargo-wasm.sh test --package core-vectors
}

check_bench() {
  npm --prefix npm run --silent bench -- 1
}

if [ $# = 0 ]; then set -- build lints package example kotlin vectors bench; fi
for part; do
  echo "-- $part (at ${SECONDS}s)"
  "check_$part"
done
