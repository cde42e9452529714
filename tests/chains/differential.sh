#!/usr/bin/env bash
# Executes accepted transactions on local chains, and compares their effects with what approvers saw and limits counted.
#
#   tests/chains/differential.sh QUORATE [--seed N]
#
# QUORATE_ANVIL names anvil, and QUORATE_PYTHON a Python with bip-utils, embit, eth-account and solders.
# QUORATE_BITCOIND names a Bitcoin node to use in place of litecoind.
set -euo pipefail
quorate=$(realpath "${1:?name the quorate binary}")
shift
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

npm install --silent --no-fund --no-audit --ignore-scripts --prefix "$work" solc@0.8.39
# Only the compiled contracts are needed, not the packages' dependencies.
for package in @safe-global/safe-contracts@1.4.1 @openzeppelin/contracts@4.9.6 @uniswap/v2-periphery@1.1.0-beta.0 \
  @account-abstraction/contracts@0.8.0; do
  mkdir -p "$work/node_modules/${package%@*}"
  tar -xzf "$work/$(cd "$work" && npm pack --silent "$package")" -C "$work/node_modules/${package%@*}" --strip-components 1
done
"$work/node_modules/.bin/solcjs" --bin --output-dir "$work" Batcher.sol

"$QUORATE_PYTHON" -B evm_differential.py "$quorate" "$QUORATE_ANVIL" "$work" "$@"
"$QUORATE_PYTHON" -B solana_differential.py "$quorate" "$@"
"$QUORATE_PYTHON" -B sequence_differential.py "$quorate" --count 2000 "$@"
