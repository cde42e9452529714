# shellcheck shell=bash disable=SC2034 # the parts use these variables
# The environment and the steps of a part. Every script in .ci/parts starts by reading this file.
set -euo pipefail
results=${QUORATE_CI_RESULTS:?start a part with .ci/run PART}
work=$(mktemp -d)

export CARGO_TERM_COLOR=never CARGO_TERM_PROGRESS_WHEN=never CARGO_INCREMENTAL=0 RUST_BACKTRACE=1 PYTHONDONTWRITEBYTECODE=1
# AWS-LC's CPU jitter entropy source slows the start of each of the tests' thousands of processes. The kernel's source remains.
export AWS_LC_SYS_NO_JITTER_ENTROPY=1
# The compiler's allocator then asks for huge pages, which saves page faults and address translations in a virtual machine.
export MALLOC_CONF=thp:always,metadata_thp:always
export QUORATE_SKIP_LOG=$results/skips QUORATE_FULL_TESTS=1
# The scripts must not use the profile of whoever runs them.
export XDG_CONFIG_HOME=$work/config
unset QUORATE_PROFILE

# CI has its own crate cache, so that no step can depend on crates left by another build. It keeps the machine's registry configuration.
mkdir -p target/ci/{home,tools}
if [ -f "${CARGO_HOME:-$HOME/.cargo}/config.toml" ]; then cp "${CARGO_HOME:-$HOME/.cargo}/config.toml" target/ci/home/; fi
export CARGO_HOME=$PWD/target/ci/home CARGO_TARGET_DIR=$PWD/target/ci/build
# The programs of the parts `build`, `release` and `node`.
debug=$CARGO_TARGET_DIR/debug
release=$CARGO_TARGET_DIR/release
packaged_node=$CARGO_TARGET_DIR/node/release/quorate-node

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

# Runs a command with none of CI's settings that change what is built.
as_user() {
  env -u AWS_LC_SYS_NO_JITTER_ENTROPY "$@"
}
