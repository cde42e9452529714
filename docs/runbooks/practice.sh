#!/usr/bin/env bash
# Rehearses a runbook on a temporary cluster: docs/runbooks/practice.sh node-lost.md
#
# The cluster is founded by separate parties, each with its own request. Each has a "machine": a directory with its
# own home, /etc/quorate and /var/lib/quorate. As root, each machine also gets its own user, so that a step which reads
# another party's files fails. Files travel only by `scp`, which refuses secrets.
#
# The script runs the page's `sh` blocks on the machines that their first lines name. A page's comments of the form
# <!-- practice: COMMAND --> run here instead: they cause the incident, and check the results.
set -euo pipefail

pages=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
practice=$(mktemp -d)
chmod 755 "$practice"
output=$practice/output
address=${PRACTICE_ADDRESS:-127.0.0.1:$((20000 + RANDOM % 6000))}
chain_address=${PRACTICE_CHAIN_ADDRESS:-127.0.0.1:$((26000 + RANDOM % 6000))}
declare -A users=() pids=() codes=() values=()
# `quorate install` needs a user that exists.
mapfile -t service_users < <(getent passwd | awk -F: '$3 > 0 && $3 < 1000 && !seen[$3]++ { print $3 ":" $4 }')
machine_count=0 payments=0 editor=true

finish() {
  local name
  for name in "${!pids[@]}"; do stop "$name" KILL; done
  rm -rf "$practice"
}
trap finish EXIT

fail() {
  tail -n 8 "$practice"/*.log >&2 || true
  echo "FAILED: $*" >&2
  exit 1
}

# Machines

# Chooses the program that all machines run. Their users may have no access to its directory.
use_program() {
  mkdir -p "$practice/bin" && chmod 755 "$practice/bin"
  ln -fL "$1" "$practice/bin/quorate" 2>/dev/null || cp --remove-destination "$1" "$practice/bin/quorate"
}

# Creates an empty machine, unless it exists.
machine() {
  [[ ! -d $practice/$1 ]] || return 0
  if ((EUID != 0)); then
    users[$1]=$EUID:$(id -g)
  elif [[ -z ${users[$1]:-} && $1 =~ ^(node|coordinator) ]]; then
    users[$1]=${service_users[0]} service_users=("${service_users[@]:1}")
  elif [[ -z ${users[$1]:-} ]]; then
    users[$1]=$((61000 + ++machine_count)):$((61000 + machine_count))
  fi
  install -d -m 700 -o "${users[$1]%:*}" -g "${users[$1]#*:}" "$practice/$1"{,/home,/etc,/var,/backups}
}

# Destroys machines, with all their files.
lose() {
  local name
  for name; do stop "$name" KILL && rm -r "${practice:?}/$name"; done
}

# Replaces this process with a shell command on a machine.
enter() {
  local root=$practice/$1 line=${2//\/etc\/quorate/$practice/$1/etc} as=()
  ((EUID != 0)) || as=(setpriv --reuid "${users[$1]%:*}" --regid "${users[$1]#*:}" --clear-groups)
  line=${line//\/var\/backups\/quorate/$root/backups}
  cd "$root/home"
  exec "${as[@]}" env -i HOME="$root/home" XDG_CONFIG_HOME="$root/home/.config" PATH="$practice/bin:/usr/bin:/bin" \
    VISUAL="$editor" ${QUORATE_CLOCK_AHEAD:+"QUORATE_CLOCK_AHEAD=$QUORATE_CLOCK_AHEAD"} \
    bash -o pipefail -c "${line//\/var\/lib\/quorate/$root/var}" </dev/null
}

# Starts a machine's service, as its unit would.
start() {
  local service=(node run --config "/etc/quorate/node-${1#node}/node.toml")
  case $1 in
    coordinator) service=(coordinator run --config /etc/quorate/coordinator-1/coordinator.toml) ;;
    relayer) service=(relayer run --config relayer.toml) ;;
    watcher) service=(watcher run --config watcher.toml) ;;
  esac
  : >"$practice/$1.log"
  enter "$1" "exec quorate ${service[*]}" >>"$practice/$1.log" 2>&1 &
  pids[$1]=$!
  [[ $1 =~ ^(relayer|watcher) ]] || eventually grep -Eq 'coordinator ready|node started' "$practice/$1.log"
}

stop() {
  [[ -n ${pids[$1]:-} ]] || return 0
  { kill "-${2:-TERM}" "${pids[$1]}" && wait "${pids[$1]}"; } 2>/dev/null || true
  unset "pids[$1]"
}

# carry [MACHINE:]PATH… [MACHINE:]PATH copies files between machines; $here is the default machine.
carry() {
  local word paths=() target=${*: -1}
  [[ $target == *:* ]] || target=$here:$target
  machine "${target%%:*}"
  for word in "${@:1:$#-1}"; do
    [[ $word == *:* ]] || word=$here:$word
    mapfile -t -O "${#paths[@]}" paths < <(compgen -G "$practice/${word%%:*}/home/${word#*:}" || echo "$word")
  done
  if [[ ${public_only:-} ]] && { grep -rl 'PRIVATE KEY' "${paths[@]}" ||
    find "${paths[@]}" -name '*.key' -o -name '*.db' -o -name 'part-*' | grep .; }; then
    fail "a secret must not leave its machine"
  fi
  cp -r "${paths[@]}" "$practice/${target%%:*}/home/${target#*:}" || fail "cannot copy $*"
  chown -R "${users[${target%%:*}]}" "$practice/${target%%:*}/home"
}

# Commands

# The placeholders: name, the commands that print it, and its pattern.
placeholders=(
  CANCELLATION 'cancel-nonce' 'quorate approve ([0-9a-f]+)'
  CLUSTER_ID 'setup ca' 'cluster id +([^[:space:]]+)'
  ENDING 'transfer end' 'quorate approve ([0-9a-f]+)'
  FINGERPRINT '--dir authority' 'fingerprint +([0-9a-f-]{64,})'
  HASH 'policy (show|sign)' '[^_]hash[": ]+([0-9a-f]{64})'
  HOLDERS 'node replace' 'quota holders.*proposal sign ([0-9a-f]+)'
  KEY_ID 'key (create|show)' 'key id +([0-9a-f]{64})'
  OPERATION 'key re|node replace' 'proposal sign ([0-9a-f]+)'
  PIN 'cert accept' 'cert unpin ([0-9a-f]+)'
  PROPOSAL . 'proposal sign ([0-9a-f]+)'
  RECOVERY_KEY 'backup keygen' 'recovery key +([0-9a-f]{64})'
  TRANSFER 'transfer status' 'transfer +([0-9a-f]{64})'
  RETRY 'transfer retry' 'quorate approve ([0-9a-f]+)'
  SHARING 'share list' 'active +held +[a-z-]+ +([0-9a-f]{8,})'
)

# Notes the values that a command printed, as a reader would.
remember() {
  local at text
  text=$(<"$output")
  for ((at = 0; at < ${#placeholders[@]}; at += 3)); do
    if [[ $1 =~ ${placeholders[at + 1]} && $text =~ ${placeholders[at + 2]} ]]; then
      values[${placeholders[at]}]=${BASH_REMATCH[1]}
    fi
  done
  if [[ $text =~ request\ code\ ([0-9a-f-]+).*Send\ the\ public\ ([^ ]+\.request) ]]; then
    codes[${BASH_REMATCH[2]}]=${BASH_REMATCH[1]}
  fi
}

# Prints a command with its placeholders filled in.
fill() {
  local line=$2 name
  local -A own=([NAME]=$1 [N]=${1#node} [DIR]=$1)
  case $1 in
    node*) own[DIR]=/etc/quorate/node-${1#node} ;;
    coordinator) own[DIR]=/etc/quorate/coordinator-1 ;;
  esac
  if [[ $line =~ ([^ ]+\.request).*CODE ]]; then own[CODE]=${codes[${BASH_REMATCH[1]}]}; fi
  for name in "${!own[@]}" "${!values[@]}"; do
    while [[ $line =~ (.*[^[:alnum:]_])$name([^[:alnum:]_].*|)$ ]]; do
      line=${BASH_REMATCH[1]}${own[$name]:-${values[$name]}}${BASH_REMATCH[2]}
    done
  done
  line=${line//coord.example.com:7443/$address}
  echo "${line//0.0.0.0:7443/$address}"
}

# Runs one command on a machine, with its output in $output, and returns its exit code.
try() {
  local here=$1 line words
  machine "$here"
  line=$(fill "$here" "${2#sudo }")
  read -ra words <<<"$line"
  case $line in
    scp\ *) public_only=yes carry "${words[@]:1}" >"$output"; return ;;
    systemctl\ stop\ *) stop "$here" && : >"$output"; return ;;
    systemctl\ *) stop "$here" && start "$here" && : >"$output"; return ;;
    quorate\ relayer\ run\ * | quorate\ watcher\ run\ *) start "$here" && : >"$output"; return ;;
    quorate\ install\ *--backup-folder*) line+=" --same-file-system" ;&
    quorate\ install\ *) line+=" --config-dir /etc/quorate --state-dir /var/lib/quorate --user ${users[$here]%:*}" ;;
    *--dry-run* | *--yes*) ;;
    quorate\ proposal\ sign\ *) [[ $2 != *OPERATION* ]] || line+=" --key-operation" ;&
    *) [[ ! $line =~ ^quorate\ (proposal\ (open|sign)|approve\ |cert\ sign\ renewals|key\ re|wallet\ limit|policy\ sign|node\ (replace|retire|share\ [re])) ]] ||
      line+=" --yes" ;;
  esac
  local code=0
  (enter "$here" "$line") >"$output" 2>&1 || code=$?
  remember "$line"
  return $code
}

# on MACHINE COMMAND runs a step. It may end in "# exits with CODE" or "# repeat until it succeeds".
on() {
  local command=${2%%  # *} code=0 expected=0
  echo "$1\$ $2"
  if [[ $2 =~ \#\ exits\ with\ ([0-9]+) ]]; then expected=${BASH_REMATCH[1]}; fi
  if [[ $2 == *'# repeat until'* ]]; then eventually try "$1" "$command"; else try "$1" "$command" || code=$?; fi
  cat "$output"
  ((code == expected)) || fail "$1: $command: exit code $code"
}

# follow PAGE [PATTERN] runs a page, or only the sections whose headings match. $only selects machines.
follow() {
  local line lines heading='' block=() inside='' name names step
  mapfile -t lines < <(sed -e ':a' -e '/\\$/{N;s/\\\n *//;ba' -e '}' "$(cd "$pages" && realpath "$1")")
  for line in "${lines[@]}"; do
    if [[ ! $inside && $line == '## '* ]]; then heading=${line#'## '}; fi
    [[ $heading =~ ${2:-^} ]] || continue
    if [[ $line == '```sh' ]]; then
      inside=yes block=()
    elif [[ $inside && $line != '```' ]]; then
      block+=("$line")
    elif [[ $inside ]]; then
      inside=''
      [[ ${block[0]} == '# on '* ]] || fail "a block must name its machines: ${block[0]}"
      if [[ -t 0 ]]; then read -rp "$heading, ${block[0]#'# '}: press Enter "; fi
      IFS=', ' read -ra names <<<"${block[0]#'# on '}"
      for name in "${names[@]}"; do
        [[ $name =~ ${only:-^} ]] || continue
        for step in "${block[@]:1}"; do on "$name" "$step"; done
      done
    elif [[ $line =~ ^'<!-- practice: '(.*)' -->'$ ]]; then
      eval "${BASH_REMATCH[1]}"
    fi
  done
}

# Checks

eventually() {
  local until=$((SECONDS + 120)) pause=0.1
  until "$@"; do
    ((SECONDS < until)) || fail "timed out: $* $(<"$output")"
    sleep $pause
    pause=0.5
  done
}

# Checks the output of the last command.
printed() { grep -Eq -- "$1" "$output" || fail "the output lacks: $1"; }

# shows MACHINE COMMAND PATTERN, and its opposite.
shows() { try "$1" "$2" || true; grep -Eq -- "$3" "$output"; }
lacks() { try "$1" "$2" && ! grep -Eq -- "$3" "$output"; }

has_connected() { try olga 'quorate cluster status' || true; [[ $(grep -c '^node .* connected' "$output") == "$1" ]]; }
connected() { eventually has_connected "$1"; }

# Lets five minutes pass for a coordinator and these nodes. A debug build whose clock is already set ahead skips them instead.
wait_five_minutes() {
  local name
  if [[ ! ${QUORATE_CLOCK_AHEAD:-} ]]; then
    echo "waiting for five minutes" && sleep 310 && return
  fi
  [[ $QUORATE_CLOCK_AHEAD == *m ]] || QUORATE_CLOCK_AHEAD=$((${QUORATE_CLOCK_AHEAD%d} * 1440))m
  QUORATE_CLOCK_AHEAD=$((${QUORATE_CLOCK_AHEAD%m} + 6))m
  for name in "$@" coordinator; do stop "$name"; done
  for name in coordinator "$@"; do start "$name"; done
  connected $#
}

# Submits a payment, by default of a few lamports, and returns its exit code.
submit() {
  try payroll "quorate request submit --wallet hot --to H5hM4fqRjygvCYXnp6dgFLgZ6o4uJ8Q9z7dAsTfapHmF --lamports ${1:-$((++payments))} \
    --blockhash LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY --idempotency-key pay-$((++payments)) --wait 60"
}
pays() { submit || fail "a payment failed: $(<"$output")"; }
is_denied() { if submit "$@" || (($? != 4)); then fail "a payment was not denied: $(<"$output")"; fi; }
has_version() { eventually shows alice 'quorate policy show' "^version = $1\$"; }

# Succeeds if a witness holds more entries of node $1's audit log than the folder $2 has.
is_cosigned_beyond() {
  local held
  held=$(sed -sn 2p "$practice"/node*/var/*/audit/witness/"node-$1"-*/checkpoint 2>/dev/null | sort -n | tail -n 1)
  ((${held:-0} > $(sed -n 2p "$2/audit/checkpoint")))
}

# Copies the disk of node $1, lets the node work, and starts it again from the copy.
revert_disk() {
  local disk=$practice/node$1/var/node-$1 copy=$practice/disk-copy
  stop "node$1" && cp -a "$disk" "$copy" && start "node$1"
  connected 3
  pays
  eventually is_cosigned_beyond "$1" "$copy"
  stop "node$1" && rm -r "$disk" && mv "$copy" "$disk" && start "node$1"
}

# Sets the sed script that stands in for the reader's editor.
edit() {
  echo "$1" >"$practice/edit.sed" && chmod 644 "$practice/edit.sed"
  editor="sed -i -E -f $practice/edit.sed"
}

# Founding

# Certifies a party whose directory is $2, and has it accept the cluster file.
admit() {
  on ca "scp $1:$1.request ."
  on ca "quorate cert sign $1.request $3 --code CODE --dir authority"
  on "$1" "scp ca:$1.certificate ."
  on "$1" "quorate setup accept $1.certificate --dir $2 --fingerprint FINGERPRINT"
}

# Prints the practice wallet's part of the policy. Its limit has a window of seconds instead of a day.
wallet_policy() {
  cat <<END

[[wallet]]
id = "hot"
key_id = "${values[KEY_ID]}"
chain = "solana:localnet"
kinds = ["transfer"]
max_fee = "1000000"

[[address]]
label = "payee"
chain = "solana:localnet"
to = "H5hM4fqRjygvCYXnp6dgFLgZ6o4uJ8Q9z7dAsTfapHmF"
assets = ["native"]
added = "2026-01-01T00:00:00Z"
usable_after = "2026-01-01T00:00:00Z"

[[rule]]
id = "payouts"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = "allowlist", initiator = ["payroll"] }
limits = [{ scope = "wallet", window = "10s", asset = "native", max = "1000000000" }]
END
}

found() {
  local name
  on vault 'quorate backup keygen --parts 3 --needed 2 --out first-parts'
  on ca 'quorate setup ca --dir authority'
  for name in node1 node2 node3; do on $name 'quorate setup node NAME --cluster-id CLUSTER_ID --dir node'; done
  for name in alice bob carol; do on $name 'quorate setup governor NAME --cluster-id CLUSTER_ID --dir NAME'; done
  on olga 'quorate setup operator olga --cluster-id CLUSTER_ID --dir olga'
  on payroll 'quorate setup backend payroll --cluster-id CLUSTER_ID --dir payroll'
  on coordinator "quorate setup coordinator coordinator --cluster-id CLUSTER_ID --dir coordinator --address $address"
  for name in node1 node2 node3 coordinator alice bob carol olga payroll; do on $name 'scp NAME.request ca:'; done
  on ca 'quorate setup assemble *.request --threshold 2 --genesis-min 2 --out founding && cp founding/cluster.toml authority/'
  admit coordinator coordinator '--service coordinator'
  on coordinator 'quorate install coordinator'
  on coordinator 'rm -r coordinator'
  start coordinator
  for name in node1 node2 node3; do
    admit $name node "--service node-${name#node}"
    on $name 'quorate install node --backup-folder /var/backups/quorate --recovery-key RECOVERY_KEY'
    on $name 'rm -r node'
    start $name
  done
  for name in alice bob carol; do
    admit $name $name "--approver $name"
    on $name 'quorate login --cluster NAME/cluster.toml --signing-key NAME/NAME.key'
  done
  admit olga olga '--operator olga'
  admit payroll payroll '--client payroll'
  on olga 'quorate login --cluster olga/cluster.toml'
  connected 3
  on olga 'quorate key create hot'
  on alice 'scp ca:founding/policy.toml .'
  on alice "sed -i 's/delay = \"24h\"/delay = \"1s\"/' policy.toml"
  wallet_policy >>"$practice/alice/home/policy.toml"
  on alice 'quorate proposal open policy.toml'
  on bob 'quorate proposal sign PROPOSAL'
  on payroll 'quorate login --cluster payroll/cluster.toml --initiator-key payroll/client/initiator.key'
  pays
}

# Follows steps 1 and 2 of docs/guides/committee.md on these machines. This cluster has no founding file yet.
enroll_node4() {
  local name accept='quorate setup accept node4.founding --fingerprint FINGERPRINT --recovery-key RECOVERY_KEY'
  on vault 'scp first-parts/recovery.pub ca:'
  on node4 'quorate setup host --cluster-id CLUSTER_ID --node node4 --join --policy HASH'
  on node4 'scp node4.requests ca:'
  on ca 'quorate node enroll --from node4.requests --code CODE --minority-threshold --recovery-key recovery.pub --dir authority'
  for name in alice bob carol olga payroll coordinator node1 node2 node4; do on $name 'scp ca:node4.founding .'; done
  on node4 "$accept"
  for name in alice bob carol olga payroll coordinator node1 node2; do on $name "$accept --dir DIR"; done
  for name in coordinator node1 node2; do on $name 'sudo systemctl restart UNIT'; done
  on node4 'sudo quorate install node4 --backup-folder /var/backups/quorate'
  on node4 'rm -r node4'
  start node4
  connected 3
  eventually lacks alice 'quorate node status' 'catching up|no policy'
}

# shellcheck source=docs/runbooks/practice-chain.sh
source "$pages/practice-chain.sh"

if [[ ${BASH_SOURCE[0]} == "$0" ]]; then
  page=$(basename "${1:?name a runbook, such as node-lost.md}")
  program=$(command -v quorate) || fail "quorate is not on the PATH"
  use_program "$program"
  echo "founding a cluster in $practice"
  found >/dev/null
  follow "$page"
fi
