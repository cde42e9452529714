#!/usr/bin/env bash
# A RUSTC_WRAPPER that adds libFuzzer's edge counters to our crates, as cargo-fuzz does for all crates. With QUORATE_FUZZ_COVERAGE set it
# also adds the counters of source-based coverage. Cargo tracks neither that variable nor this file: use a separate target folder for each.
[[ ${CARGO_PKG_NAME:-} == quorate* ]] || exec "$@"

flags=(--cfg fuzzing -Cdebug-assertions -Cpasses=sancov-module '-Cllvm-args=-sanitizer-coverage-'{level=3,inline-8bit-counters,pc-table})
# A traced comparison is a call. It finds the constants of a format, but the core mostly compares limbs and loop counters, and the
# library of the targets instantiates the core's generic code.
case ${CARGO_CRATE_NAME:-} in
  quorate_core | quorate_fuzz) ;;
  *) flags+=(-Cllvm-args=-sanitizer-coverage-trace-compares) ;;
esac
if [ -n "${QUORATE_FUZZ_COVERAGE:-}" ]; then
  flags+=(-Cinstrument-coverage)
  # The compiler makes these counters atomic, and a round of SHA-256 has seven. The pass removes every atomic operation of the crate, so
  # a target must call the core from one thread only.
  if [ "${CARGO_CRATE_NAME:-}" = quorate_core ]; then flags+=('-Cpasses=function(lower-atomic)'); fi
fi
exec "$@" "${flags[@]}"
