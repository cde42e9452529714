#!/usr/bin/env bash
# Reports and checks skipped tests. The testkit writes the same log for Rust tests.
#
#   .ci/skips.sh report STEP PREREQUISITE REMEDY   reports that a script skips a step; fails if QUORATE_REQUIRE_ALL=1
#   .ci/skips.sh summary TEST_OUTPUT               lists the skips in $QUORATE_SKIP_LOG and prints the totals as the last line;
#                                                  fails on a failed test or a skip that allowed-skips.txt does not list
#
# TEST_OUTPUT has the output of `cargo test` and nextest, and lines of the form `N passed, N failed`.
set -euo pipefail

report() {
  echo "SKIPPED $1: needs $2; $3" >&2
  if [ "${QUORATE_REQUIRE_ALL:-}" = 1 ]; then
    echo "QUORATE_REQUIRE_ALL=1 allows no skip" >&2
    exit 1
  fi
  if [ -n "${QUORATE_SKIP_LOG:-}" ]; then printf 'step\t%s\t%s\t%s\n' "$@" >>"$QUORATE_SKIP_LOG"; fi
}

summary() {
  local allowed
  allowed=$(awk '/^[^#]/ && NF > 1 { printf "%s ", $1 }' "$(dirname "$0")/allowed-skips.txt")
  # A developer may run CI without root. As root, tests that need root must not be skipped.
  if [ "$(id -u)" != 0 ]; then allowed+=root; fi
  sort -u "${QUORATE_SKIP_LOG:?name the log of skipped tests}" | awk -F '\t' -v allowed=" $allowed " -v output="$1" '
    {
      listed = index(allowed, " " $3 " ") > 0
      printf "%s %s: needs %s; %s\n", (listed ? "allowed skip:" : "UNEXPECTED SKIP:"), $2, $3, $4
      unexpected += !listed
      # The harness has counted a skipped test as passed.
      if (!seen[$2]++) { skipped++; passed -= ($1 == "test") }
    }
    END {
      while ((getline line < output) > 0) {
        split(line, word, " ")
        if (line ~ /^test result:/) { passed += word[4]; failed += word[6]; ignored += word[8] }
        if (line ~ /^test .* \.\.\. ignored, slow/) slow++
        if (line ~ /^ +Summary .* tests? run: /) {
          has_run_slow = 1
          if (match(line, /[0-9]+ passed/)) passed += substr(line, RSTART, RLENGTH)
        }
        if (line ~ /^[0-9]+ passed, [0-9]+ failed$/) { passed += word[1]; failed += word[3] }
      }
      if (unexpected) print "install what is missing, or list it with a reason in .ci/allowed-skips.txt"
      ignored -= slow
      if (ignored) print "UNEXPECTED SKIP: only slow tests may be ignored; report a missing prerequisite with `skip::report` instead"
      if (slow && !has_run_slow) { print slow " slow tests run only in the parts slow-* and proofs"; skipped += slow }
      printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped + ignored
      exit (failed > 0 || passed <= 0 || unexpected > 0 || ignored > 0)
    }'
}

case ${1:-}:$# in
report:4 | summary:2) "$@" ;;
*)
  echo "usage: $0 report STEP PREREQUISITE REMEDY | summary TEST_OUTPUT" >&2
  exit 2
  ;;
esac
