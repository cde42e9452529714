#!/usr/bin/env bash
# A RUSTC_WRAPPER that adds libFuzzer's edge counters to our crates, as cargo-fuzz does for all crates. With QUORATE_FUZZ_COVERAGE set it
# also adds the counters of source-based coverage. Cargo does not track that variable: use a separate target folder for each setting.
case ${CARGO_PKG_NAME:-} in
  quorate*)
    exec "$@" --cfg fuzzing -Cdebug-assertions -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares} \
      ${QUORATE_FUZZ_COVERAGE:+-Cinstrument-coverage}
    ;;
  *) exec "$@" ;;
esac
