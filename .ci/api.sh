#!/usr/bin/env bash
# Holds the public API against its snapshots and against the releases; docs/internals/ci.md says what to do when it fails.
#
#   .ci/api.sh                   both checks
#   .ci/api.sh write             rewrites the snapshots, unless a frozen API has grown
#   .ci/api.sh release COMMIT    records the API of a release; it is checked in, because a clone may have no history
#
# Honours CARGO_HOME and CARGO_TARGET_DIR.
set -euo pipefail
cd "$(dirname "$0")/.."
export LC_ALL=C PYTHONDONTWRITEBYTECODE=1 CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
api=$PWD/.ci/api tools=$CARGO_TARGET_DIR/tools semver_version=0.51.0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Puts cargo-semver-checks on the PATH, unless the right version is there. Unoptimised: optimising it takes far longer than running it.
install_semver_checks() {
  if [ "$(cargo-semver-checks semver-checks --version 2>/dev/null)" = "cargo-semver-checks $semver_version" ]; then return; fi
  PATH=$tools/bin:$PATH
  cargo install --quiet --locked "cargo-semver-checks@$semver_version" --root "$tools" --target-dir "$work/tool" \
    --config profile.release.opt-level=0 --config 'profile.release.lto="off"' --config profile.release.codegen-units=16
}

# Describes every library of the workspace at hand in $work/$1/FOLDER.json, without optional chain families; the other arguments are for
# rustdoc. Selecting an example or a test would enable those families, through the development dependencies.
describe() {
  local features
  features=$(cargo metadata --no-deps --format-version 1 | python3 "$api/features.py")
  RUSTDOC=$api/rustdoc RUSTDOCFLAGS="-Zunstable-options --output-format=json --document-hidden-items ${*:2}" \
    cargo doc --quiet --keep-going --workspace --exclude={all-chains,quorate-fuzz,test-features} --no-deps --lib --features "$features" \
    2>"$work/$1.log" || { cat "$work/$1.log" >&2 && exit 1; }
  mkdir "$work/$1"
  cargo metadata --no-deps --format-version 1 | python3 "$api/collect.py" "$work/$1"
}

# Also checks the documentation's links. This is CI's only build without optional chain families, so the compiler's warnings fail it too.
# Denying those with a flag would recompile every dependency.
describe_public() {
  describe now -D warnings
  if grep -q -e '-->' "$work/now.log"; then cat "$work/now.log" >&2 && exit 1; fi
}

# cargo-semver-checks also needs the private items, which take rustdoc several times as long.
describe_private() {
  describe private --document-private-items --cap-lints=allow
}

snapshots() {
  mkdir -p "$1"
  for crate in "$work"/now/*; do
    python3 "$api/snapshot.py" <"$crate" >"$1/$(basename "$crate" .json).txt"
  done
}

# What breaks a program that was written against the release in the folder $1: crate, check and item, one on each line.
breaks() {
  local crate name status
  for crate in "$1"/*.json.gz; do
    name=$(basename "$crate" .json.gz) status=0
    gzip -dc "$crate" >"$work/then.json"
    cargo-semver-checks semver-checks --color never --release-type minor \
      --baseline-rustdoc "$work/then.json" --current-rustdoc "$work/private/$name.json" >"$work/said" 2>&1 || status=$?
    awk -v name="$name" '/^--- / { check = $2 == "failure" ? $3 : "" } check && sub(/^  /, "") && /^[^ ]/ { print name, check, $0 }' "$work/said" |
      sed -E 's/,? (previously )?in (file )?[^ ]+:[0-9]+$//' >"$work/found"
    # A failure without findings is one of the tool.
    if [ "$status" != 0 ] && [ ! -s "$work/found" ]; then cat "$work/said" >&2 && exit 1; fi
    cat "$work/found"
  done
}

against_releases() {
  for release in "$api"/releases/*; do
    breaks "$release" | sort >"$work/breaks"
    if ! diff -N -U0 "$release/known.txt" "$work/breaks"; then
      echo "+ breaks programs written against $(basename "$release"); - is fixed, remove it from known.txt" >&2
      exit 1
    fi
    echo "$(basename "$release"): $(wc -l <"$work/breaks") known findings and no other"
  done
}

# Prints the API lines that the crates with a frozen API have gained since the release in the folder $1. Hidden impls,
# methods and fields serve other crates of the workspace and are not API; the snapshots still list them.
additions() {
  local crate name api_lines=(python3 "$api/snapshot.py" --without-hidden-members)
  for crate in "$work"/now/*; do
    name=$(basename "$crate" .json)
    case $name in mpc-core | client | committee | proto | wallet-client | wallet-server) continue ;; esac
    : >"$work/released"
    if [ -e "$1/$name.json.gz" ]; then gzip -dc "$1/$name.json.gz" | "${api_lines[@]}" >"$work/released"; fi
    "${api_lines[@]}" <"$crate" | sort | comm -13 <(sort "$work/released") - | sed -n "s/./$name &/p"
  done
}

# Only the core, the client, the committee, the wire types and the two wallet crates may grow.
refuse_growth() {
  additions "$api/releases/a45eb382" >"$work/added"
  if [ -s "$work/added" ]; then
    cat "$work/added"
    echo "the public API of this crate is frozen: make these items private, or export them from its hidden module \`internal\`" >&2
    exit 1
  fi
}

case ${1:-check} in
  check)
    describe_public
    refuse_growth
    snapshots "$work/snapshots"
    if ! diff -ru -F '^[a-z]' "$api/snapshots" "$work/snapshots"; then
      echo "the public API has changed; if that is meant, run: .ci/api.sh write" >&2
      exit 1
    fi
    install_semver_checks
    describe_private
    against_releases
    ;;
  write)
    describe_public
    refuse_growth
    snapshots "$api/snapshots"
    ;;
  release)
    if git diff --quiet "${2:?name a commit}" -- '*.rs' '*.toml' Cargo.lock; then
      # The sources are those of the release, so what the check has compiled is reused.
      describe_private
    else
      mkdir "$work/tree"
      git archive "$2" | tar -xm -C "$work/tree"
      # In a shared target folder cargo would take that tree's crates for today's.
      (cd "$work/tree" && CARGO_TARGET_DIR=$CARGO_TARGET_DIR/released describe_private)
    fi
    gzip -9n "$work"/private/*
    mkdir -p "$api/releases/$2"
    cp "$work"/private/* "$api/releases/$2/"
    ;;
  *) echo "usage: .ci/api.sh [write | release COMMIT]" >&2 && exit 2 ;;
esac
