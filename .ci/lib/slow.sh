# shellcheck shell=bash
# run_slow_tests N/COUNT: runs one of COUNT shares of the slow tests. The part `proofs` runs those that need Lean.
# nextest runs the tests of all binaries side by side, so those that compute fill the time in which the others wait.
run_slow_tests() {
  tools_of_the_slow_tests
  rust_program cargo-nextest
  step "slow tests" counted cargo nextest run --workspace --run-ignored only --no-fail-fast --failure-output final \
    --filterset 'not test(/(decisions|limits)::model::/)' --partition "count:$1" --test-threads "$(($(nproc) + 1))"
}
