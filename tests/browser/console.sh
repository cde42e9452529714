#!/usr/bin/env bash
# Tests the console in Chromium with virtual authenticators, against clusters of the given binary. Needs Node.js 26, npm and chromium (on the
# PATH, or in $CHROMIUM), and for transfers anvil (on the PATH, or in $QUORATE_ANVIL).
#
#   tests/browser/console.sh PATH_TO_QUORATE [--screenshots DIR]
#
# With --screenshots every page is also captured, and checked for accessibility, in light and dark at phone and desktop width.
set -euo pipefail
if [ $# != 1 ] && { [ $# != 3 ] || [ "$2" != --screenshots ]; }; then
  echo "usage: $0 PATH_TO_QUORATE [--screenshots DIR]" >&2
  exit 2
fi
QUORATE=$(realpath -e "$1")
SCREENSHOTS=${3:+$(realpath -m "$3")}
CHROMIUM=${CHROMIUM:-$(command -v chromium)} || { echo "chromium is not on the PATH: install it, or set CHROMIUM" >&2 && exit 1; }
QUORATE_ANVIL=${QUORATE_ANVIL:-$(command -v anvil)} ||
  "$(dirname "$0")/../../.ci/skips.sh" report "transfers in the console" anvil "install Foundry, or set QUORATE_ANVIL"
export QUORATE SCREENSHOTS CHROMIUM QUORATE_ANVIL
cd "$(dirname "$0")/../../coordinator/tests/browser"

[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --silent --ignore-scripts --no-audit --no-fund
node_modules/.bin/tsc
node --test --test-concurrency=3 --test-reporter=spec ./*.test.js
