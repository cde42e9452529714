#!/usr/bin/env bash
# Tests the receipt page in Chromium, from file:// and in a network namespace that has no network. Needs Node.js 26, npm, unshare and chromium
# (on the PATH, or in $CHROMIUM).
#
#   tests/browser/receipt_page.sh PATH_TO_QUORATE [--screenshots DIR]
set -euo pipefail
if [ $# != 1 ] && { [ $# != 3 ] || [ "$2" != --screenshots ]; }; then
  echo "usage: $0 PATH_TO_QUORATE [--screenshots DIR]" >&2
  exit 2
fi
QUORATE=$(realpath -e "$1")
SCREENSHOTS=${3:+$(realpath -m "$3")}
CHROMIUM=${CHROMIUM:-$(command -v chromium)} || { echo "chromium is not on the PATH: install it, or set CHROMIUM" >&2 && exit 1; }
export QUORATE SCREENSHOTS CHROMIUM
# Reuse the browser driver of the console tests.
cd "$(dirname "$0")/../../coordinator/tests/browser"
[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --silent --ignore-scripts --no-audit --no-fund

isolate=(unshare --map-root-user --net)
if ! "${isolate[@]}" true; then
  ../../../.ci/skips.sh report "page for receipts, without a network" network-namespace "allow unprivileged user namespaces"
  isolate=()
fi
"${isolate[@]}" node --test --test-reporter=spec ../../../tests/browser/receipt_page.mjs
