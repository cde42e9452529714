#!/usr/bin/env bash
# Builds both books into target/manual and checks them, without a network. Needs `mdbook` 0.5 and Python 3.11.
#
#   .ci/manual.sh [--write] [DIRECTORY]
#
# DIRECTORY has the programs `quorate` and `quorate-node`, whose help is the CLI reference; by default those of the debug build.
# --write updates the list of attack tests and the included code, instead of failing if they are out of date.
set -euo pipefail

root=$(realpath "$(dirname "$0")/..")
options=()
if [[ ${1:-} == --write ]]; then options=(--write) && shift; fi
QUORATE_PROGRAMS=$(realpath -m "${1:-${CARGO_TARGET_DIR:-$root/target}/debug}")
cd "$root"
export QUORATE_PROGRAMS PYTHONDONTWRITEBYTECODE=1

status=0
python3 .ci/manual/generate.py "${options[@]}" || status=1
# mdBook only warns of text that it takes for an HTML tag, which the page then lacks.
for book in docs docs/internals; do
  if ! warnings=$(MDBOOK_LOG=warn mdbook build "$book" 2>&1) || [[ $warnings ]]; then
    echo "$warnings" >&2
    status=1
  fi
done
python3 .ci/manual/links.py target/manual || status=1
python3 .ci/manual/citations.py || status=1
exit $status
