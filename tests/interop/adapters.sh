#!/usr/bin/env bash
# Checks examples/adapters: types, lints, and a payment for each chain that a cluster of its own signs. Needs Node.js 26 and npm.
#
#   tests/interop/adapters.sh PATH_TO_QUORATE   works in a copy of the tree
set -euo pipefail
QUORATE=$(realpath -e "${1:?name the quorate binary}")
export QUORATE NO_COLOR=1 npm_config_{audit,fund,update_notifier}=false npm_config_{prefer_offline,ignore_scripts}=true
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git ls-files -z --cached --others --exclude-standard clients/typescript examples/adapters | xargs -0 cp --parents -t "$work"

cd "$work/clients/typescript"
npm ci
npm run --silent build

cd "$work/examples/adapters"
npm ci
npm run --silent check
npm run --silent lint
npm test --silent
