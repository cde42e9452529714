#!/usr/bin/env bash
# Builds the program of a released commit out of the repository's history, for tests/deploy/rolling_upgrade.sh.
#
#   tests/deploy/build_released.sh FOLDER [COMMIT]    writes FOLDER/quorate
#
# COMMIT defaults to the latest release, the only one that runs beside this build.
#
# Takes minutes; honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
released=${2:-85139b1b}
mkdir -p "${1:?name a folder for the program}"
folder=$(realpath "$1")
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}

if ! git cat-file -e "$released^{commit}"; then
  echo "commit $released is not here: fetch the whole history" >&2
  exit 1
fi
tree=$(mktemp -d)
trap 'git worktree remove --force "$tree"' EXIT
git worktree add --quiet --detach "$tree" "$released"
(cd "$tree" && cargo build --release --quiet --locked --bin quorate)
install -m 755 "$CARGO_TARGET_DIR/release/quorate" "$folder/quorate"
