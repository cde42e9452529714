#!/usr/bin/env bash
# Checks the libraries' documentation, and compares the API of the users' crates with that of the latest release.
#
#   .ci/api.sh            prints each break, and fails unless the changelog's unreleased section names it
#   .ci/api.sh release    makes today's API the baseline
#
# Honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/.."
export PYTHONDONTWRITEBYTECODE=1
api=$PWD/.ci/api
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Writes the snapshots into $work/today. Missing documentation, a broken link or a compiler's warning in any library fails it.
describe() {
  local features
  cargo metadata --no-deps --format-version 1 >"$work/metadata"
  features=$(python3 "$api/features.py" <"$work/metadata")

  # Denying the compiler's warnings with a flag would recompile every dependency.
  if ! RUSTDOC=$api/rustdoc RUSTDOCFLAGS="-Zunstable-options --output-format=json --document-hidden-items -D warnings" \
    cargo doc --quiet --keep-going --workspace --exclude={quorate-fuzz,released-programs,test-features} --no-deps --lib \
    --features "$features" 2>"$work/log" || grep -q -e '-->' "$work/log"; then
    cat "$work/log" >&2
    exit 1
  fi

  mkdir "$work/today"
  python3 "$api/snapshot.py" "$work/today" <"$work/metadata"
}

case $* in
  '')
    describe
    python3 "$api/breaks.py" "$api/baseline" "$work/today" CHANGELOG.md
    ;;
  release)
    describe
    python3 "$api/users_parts.py" "$work/today" "$api/baseline"
    ;;
  *) echo "usage: .ci/api.sh [release]" >&2 && exit 2 ;;
esac
