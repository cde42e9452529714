#!/usr/bin/env bash
# Builds the example ecdsa_lifecycle outside the checkout, from the committed HEAD by its git URL. Then kills one of its processes at each
# fsync of each step, which is before and after every write, and runs the example again. Requires strace. Honours CARGO_HOME and
# CARGO_TARGET_DIR. With the absolute path of a built example as its argument, it builds nothing.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$work/target}

build() {
  mkdir "$work/src"
  git show HEAD:mpc-core/examples/ecdsa_lifecycle.rs >"$work/src/main.rs"
  cp Cargo.lock "$work/"
  {
    printf '[package]\nname = "lifecycle"\nedition = "2024"\n'
    # The manifest that the README gives.
    sed -n '/^```toml/,/^```$/{/^```/d;p}' mpc-core/README.md |
      sed "s|\"URL of this repository\"|\"file://$PWD\", rev = \"$(git rev-parse HEAD)\"|"
  } >"$work/Cargo.toml"
  cargo build --quiet --manifest-path "$work/Cargo.toml"
}

example=${1:-$CARGO_TARGET_DIR/debug/lifecycle}
[ $# = 1 ] || build
run=$work/run

fail() {
  echo "FAILED: $1 (step $step, party $victim, fsync $when)"
  cat "$work/log"
  exit 1
}

# Runs a step while strace kills the victim at an fsync, then kills the others. Returns 1 if the step has fewer fsyncs.
crash() {
  local others=() index status=0
  for index in 1 2 3; do
    if [ "$index" != "$victim" ]; then
      "$example" "$run" "$step" "$index" &
      others+=($!)
    fi
  done
  strace -o /dev/null -e trace=fsync -e "inject=fsync:signal=KILL:when=$when" "$example" "$run" "$step" "$victim" || status=$?
  # Lets the others store what they can, so that they get ahead of the victim.
  sleep 0.2
  kill -KILL "${others[@]}" || true
  wait "${others[@]}" || true
  [ "$status" = 0 ] && return 1
  [ "$status" = 137 ] || exit "$status"
}

# The state before each step, with the identities from one complete run.
"$example" "$work/generate" >/dev/null
rm "$work"/generate/party-?/{key,share,replay,entry}.*
cp -a "$work/generate" "$work/sign"
pids=()
for index in 1 2 3; do
  "$example" "$work/sign" generate "$index" >/dev/null &
  pids+=($!)
done
for pid in "${pids[@]}"; do wait "$pid"; done
cp -a "$work/sign" "$work/refresh"

for step in generate sign refresh; do
  for victim in 1 3; do
    for ((when = 1; ; when++)); do
      rm -rf "$run"
      cp -a "$work/$step" "$run"
      crash >"$work/log" 2>&1 || break
      spent=("$run"/party-1/entry.*)
      "$example" "$run" >>"$work/log" 2>&1 || fail "no recovery"
      [ "$(grep -o 'key [0-9a-f]\{64\}' "$work/log" | sort -u | wc -l)" = 1 ] || fail "the key changed"
      [ -z "$(awk '/^party 1: verified/ { print substr($5, 1, 64) }' "$work/log" | sort | uniq -d)" ] || fail "a nonce was used twice"
      entries=("$run"/party-1/entry.*)
      [ "${#entries[@]}" = $((${#spent[@]} + 2)) ] || fail "two signatures did not spend two new entries"
      for party in "$run"/party-?; do
        shares=("$party"/share.*)
        [[ ${#shares[@]} = 1 && ${shares[0]} = */share.wallet.1.* && ! -e $party/.tmp ]] || fail "old shares remain in $party"
      done
    done
    echo "$step, party $victim: recovered from $((when - 1)) crashes (${SECONDS}s)"
  done
done
