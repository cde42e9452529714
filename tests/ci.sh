#!/usr/bin/env bash
# Tests .ci/run on parts of its own, and checks that the workflow has a job for each real part.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for part in .ci/parts/*; do
  needs=$(sed -n 's/^# Needs: //p' "$part")
  job=$(sed -n "/^  ${part##*/}:$/,/^$/p" .github/workflows/ci.yml)
  if [[ $job != *"part: ${part##*/}"[,\ ]* || ($needs && $job != *"needs: [${needs// /, }]"*) ]]; then
    echo "${part##*/} has no job with its needs in .github/workflows/ci.yml; add one" >&2
    exit 1
  fi
done

mkdir -p "$work/.ci/parts"
cp -r .ci/{run,lib,skips.sh,allowed-skips.txt} "$work/.ci"
cd "$work"
unset QUORATE_REQUIRE_ALL

# part NAME NEEDS SCRIPT
part() {
  printf '#!/usr/bin/env bash\n# About %s\n# Needs: %s\nsource .ci/lib/part.sh\n%s\n' "$1" "$2" "$3" >".ci/parts/$1"
}

# expect 'ARGUMENTS' STATUS PATTERN...: the command must exit with that status, and print a line that matches each pattern.
expect() {
  local arguments status=0 pattern
  read -ra arguments <<<"$1"
  .ci/run "${arguments[@]}" >output 2>&1 || status=$?
  for pattern in "${@:3}"; do
    if [ "$status" != "$2" ] || ! grep -qE -- "$pattern" output; then
      cat output
      echo ".ci/run $1 exited with $status; expected $2 and a line that matches $pattern" >&2
      exit 1
    fi
  done
}

part static '' 'step lints true'
part build '' 'step compiler true'
part tests build 'step tests counted echo "3 passed, 0 failed"'
part demo build 'step demo true'
part manual build 'step manual true'
part extra demo 'step extra true'
expect --list 0 '^extra +demo +About extra$'
expect '' 0 '^7 passed, 0 failed, 0 skipped$'
expect --status 0 '^static +passed +[^ ]+ +[0-9-]+T[0-9:]+Z +[0-9]+$' '^extra +not run$'
expect --full 0 '^8 passed, 0 failed, 0 skipped$'
expect extra 0 '^build +passed' '^3 passed, 0 failed'
expect 'extra other' 2 'no part "other"'

# A failed step fails its part and blocks those that need it, but later steps and other parts run.
part demo build 'planted() { false; true; }; step planted planted; step later true'
expect 'extra manual' 1 '^demo +FAILED .* planted$' '^extra +blocked' '^manual +passed' '^3 passed, 1 failed'
expect --status 1 '^demo +FAILED .* planted$' '^tests +passed'

part demo build 'step demo true'
expect demo 0 '^demo +passed'
expect --status 1 '^extra +blocked'

part static '' 'step lints false'
expect 'static tests' 1 '^static +FAILED .* lints$'
part demo build 'step first true; false'
expect demo 1 '^demo +FAILED .* set-up$'
part demo build 'step tests counted echo "0 passed, 0 failed"'
expect demo 1 'no test ran' '^demo +FAILED'
part demo build 'abort() { printf "thread deep has overflowed its stack\nfatal runtime error\n"; false; }; step tests counted abort'
expect demo 1 '^demo +FAILED'
if [ "$(grep -c overflowed output)" != 2 ]; then echo "the summary omits an aborted test; repeat its message" >&2 && exit 1; fi
part demo build 'step demo .ci/skips.sh report demo unlisted "install it"'
expect demo 1 '^UNEXPECTED SKIP' '^demo +FAILED'

# Only with CI=true does a part leave the developer's build.
# shellcheck disable=SC2016 # the part expands the command
part demo build 'step settings printenv CARGO_TARGET_DIR; echo "incremental: $(printenv CARGO_INCREMENTAL)"'
unset CARGO_TARGET_DIR CARGO_INCREMENTAL
CI=true expect demo 0 '/target/ci/build$' '^incremental: 0$'
CI='' expect demo 0 '/target$' '^incremental: $'

# A part ends only after its cluster, whose processes still write files when they are told to stop.
cat >service <<'END'
trap 'sleep 1; touch stopped; exit' TERM
echo "pids = [$$]" >"$1"
while sleep 0.1; do :; done
END
# shellcheck disable=SC2016 # the part expands the variable
part demo build 'bash service "$connection" & until [ -s "$connection" ]; do sleep 0.1; done; step demo true'
expect demo 0 '^demo +passed'
if [ ! -e stopped ]; then echo "a part ended before its cluster; make stop_cluster wait" >&2 && exit 1; fi
echo "CI reports passed, failed and blocked parts"
