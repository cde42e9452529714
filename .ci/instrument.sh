#!/usr/bin/env bash
# A RUSTC_WRAPPER that gives our crates the counters by which libFuzzer finds its way, as cargo-fuzz does for all crates.
case ${CARGO_PKG_NAME:-} in
  # No target calls it; the command's library brings it along.
  quorate-coordinator) exec "$@" ;;
  quorate*) exec "$@" --cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares} ;;
  *) exec "$@" ;;
esac
