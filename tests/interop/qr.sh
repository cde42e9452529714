#!/usr/bin/env bash
# Checks `quorate request qr` against third-party libraries for Uniform Resources and QR codes. Needs Node.js 26 and npm.
#
#   tests/interop/qr.sh PATH_TO_QUORATE CONNECTION_FILE   against `quorate demo --keep-running`
set -euo pipefail
if [ $# != 2 ]; then
  echo "usage: $0 PATH_TO_QUORATE CONNECTION_FILE" >&2
  exit 2
fi
QUORATE=$(realpath -e "$1")
CONNECTION=$(realpath -e "$2")
export QUORATE CONNECTION QUORATE_PROFILE=none
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$(dirname "$0")/qr.mjs" "$work"
cd "$work"
npm install --prefix . --silent --ignore-scripts --no-audit --no-fund --prefer-offline @ngraveio/bc-ur@1.1.13 jsqr@1.4.0
node --test --test-reporter=spec qr.mjs
