# shellcheck shell=bash disable=SC2034 # the parts use these variables
# The environment and the steps of a part. Every script in .ci/parts starts by reading this file.
set -euo pipefail
results=${QUORATE_CI_RESULTS:?start a part with .ci/run PART}
work=$(mktemp -d)

export CARGO_TERM_COLOR=never CARGO_TERM_PROGRESS_WHEN=never RUST_BACKTRACE=1 PYTHONDONTWRITEBYTECODE=1
# The compiler's allocator then asks for huge pages, which saves page faults and address translations in a virtual machine.
export MALLOC_CONF=thp:always,metadata_thp:always
export QUORATE_SKIP_LOG=$results/skips QUORATE_FULL_TESTS=1
# The scripts must not use the profile of whoever runs them.
export XDG_CONFIG_HOME=$work/config
unset QUORATE_PROFILE

mkdir -p target/ci/tools
if [ "${CI:-}" = true ]; then
  # No step may depend on what another build has left. The crate cache keeps the machine's registry configuration.
  mkdir -p target/ci/home
  if [ -f "${CARGO_HOME:-$HOME/.cargo}/config.toml" ]; then cp "${CARGO_HOME:-$HOME/.cargo}/config.toml" target/ci/home/; fi
  export CARGO_HOME=$PWD/target/ci/home CARGO_TARGET_DIR=$PWD/target/ci/build CARGO_INCREMENTAL=0
else
  # A developer's run shares the developer's build, so it sets nothing that changes what is built.
  CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
  export CARGO_TARGET_DIR
fi
# The programs of the part `build`, and those of `release` and `node`.
debug=$CARGO_TARGET_DIR/debug
release=$CARGO_TARGET_DIR/shipped

source .ci/lib/tools.sh
source .ci/lib/services.sh
trap 'stop_cluster; stop_postgres; rm -rf "$work"' EXIT

# step NAME COMMAND...: runs the command in a subshell that ends at its first error, and records the time and any failure.
# Never call it in a condition or before `&&` or `||`: bash would ignore `set -e` in the whole subshell.
step() {
  local name=$1 started=$SECONDS status outcome=ok
  printf '\n== %s\n' "$name"
  : >"$results/output"
  set +e
  (
    set -e
    "${@:2}"
  )
  status=$?
  set -e

  # A step counts as one test, unless it has counted its own.
  if [ "$status" != 0 ]; then
    outcome=FAILED
    grep -qE '^(test result: .*|[0-9]+ passed,) [1-9][0-9]* failed' "$results/output" || printf '\n0 passed, 1 failed\n' >>"$results/output"
  elif [ ! -s "$results/output" ]; then
    echo "1 passed, 0 failed" >"$results/output"
  fi
  awk 1 "$results/output" >>"$results/tests"
  printf '%-6s %5ss  %s\n' "$outcome" "$((SECONDS - started))" "$name" | tee -a "$results/steps"
}

# Runs a step's command, whose output has test counts for the summary. Cargo succeeds if a filter matches nothing; this does not.
counted() {
  "$@" 2>&1 | tee "$results/output"
  grep -qE '(^| )[1-9][0-9]* passed' "$results/output" || { echo "no test ran; correct the step's filter" && exit 1; }
}

# Compiles a program into $release as a release does, so that the part `dist` reuses the build. A warning fails.
build_release() {
  local built
  { built=$(deploy/build.sh --compile "$1") && install -D -t "$release" "$built"; } 2>&1 |
    tee "$work/compiler"
  if grep -q -e '-->' "$work/compiler"; then echo "$1 compiles with warnings; fix them" && exit 1; fi

  # Tests set the clocks of a debug build ahead; nobody may do so with a release build.
  if grep -q QUORATE_CLOCK_AHEAD "$release/$1"; then
    echo "the release build of $1 reads QUORATE_CLOCK_AHEAD; put that code behind debug_assertions"
    exit 1
  fi
}

# Sets $quorate for a part that works with either build.
choose_program() {
  quorate=$debug/quorate
  if [ "${QUORATE_CI_RELEASE:-}" = 1 ]; then
    build_release quorate
    build_release quorate-node
    quorate=$release/quorate
  fi
}
