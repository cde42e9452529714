#!/usr/bin/env bash
# Upgrades a cluster from one build to another under load, one process after the other, and checks that no payment is lost or made twice.
#
#   tests/deploy/rolling_upgrade.sh [--offline-node] OLD NEW [SERVICE…]
#
# OLD is the latest release, which tests/deploy/build_released.sh builds. The services replace the order of docs/guides/upgrades.md.
#
# Six payers submit continuously. Each binary pays from a Solana and an Ethereum wallet, and makes payments that both binaries approve.
# A request that does not reach the coordinator or takes too long is resent, as a backend would. At the end, each idempotency key has
# one released transaction, and nothing has failed.
#
# The old build also records an address book and two ended freezes. Every upgrade must leave them and the policy as they were.
#
# With --offline-node, the old and the new coordinator each start while node 3 is offline, and so do not know its version. The node
# returns once the others have signed for every payer.
set -euo pipefail
has_offline_node=false
if [ "${1:-}" = --offline-node ]; then
  has_offline_node=true
  shift
fi
old=$(realpath "${1:?name the old program}")
new=$(realpath "${2:?name the new program}")
services=("${@:3}")
if [ ${#services[@]} = 0 ]; then services=(coordinator node-1 node-2 node-3); fi
work=$(mktemp -d)
cd "$work"
export QUORATE_CLUSTER=$work/custody/cluster.toml
export QUORATE_PROFILE=none
declare -A pids programs
payers=()
payee=H5hM4fqRjygvCYXnp6dgFLgZ6o4uJ8Q9z7dAsTfapHmF
blockhash=LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY
approval_above=1000000

finish() {
  local code=$?
  touch enough
  kill "${payers[@]}" "${pids[@]}" 2>/dev/null || true
  wait || true
  if [ $code = 0 ]; then rm -rf "$work"; else echo "failed; the logs are in $work" >&2; fi
}
trap finish EXIT

say() { printf '%4ss  %s\n' "$SECONDS" "$*"; }

fail() {
  echo "$*" >&2
  exit 1
}

# start PROGRAM SERVICE
start() {
  local role=${2%%-*}
  "$1" "$role" run --config "custody/$2/$role.toml" >/dev/null 2>>"custody/$2/log" </dev/null &
  pids[$2]=$!
  programs[$2]=$1
}

stop() {
  kill "${pids[$1]}"
  wait "${pids[$1]}" || true
}

# Waits until a command succeeds: patiently SECONDS COMMAND…
patiently() {
  local until=$((SECONDS + $1))
  shift
  until "$@"; do
    if [ $SECONDS -ge $until ]; then fail "timed out: $*"; fi
    sleep 0.2
  done
}

# connected COUNT
connected() { [ "$("$new" node status --json 2>/dev/null | grep -o '"connected":true' | wc -l)" = "$1" ]; }

# An unsigned transfer of one gwei on chain 31337 (EIP-1559), in hexadecimal: ethereum NONCE, from 256 to 65535.
ethereum() {
  printf '02f0827a6982%04x843b9aca008504a817c80082520894%s843b9aca0080c0\n' "$1" "$(printf 'ee%.0s' {1..20})"
}

# Approves a request as alice with the old CLI and as bob with the new one, unless they have: approve NAME
approve() {
  local id
  id=$(grep -oP '"request_id":"\K[0-9a-f]+' "asked/$1.json" | head -1) || return 0
  grep -q '"person":"alice"' "asked/$1.json" || as "$old" alice approve "$id" --yes || true
  grep -q '"person":"bob"' "asked/$1.json" || as "$new" bob approve "$id" --yes --json || true
}

# Submits one payment, retrying until it is released: pay PROGRAM KIND NAME NUMBER
pay() {
  local code try wait=(--wait 30) what=(--idempotency-key "$3" --initiator backend --initiator-key custody/client/initiator.key)
  case $2 in
    sol) what+=(--wallet sol --to "$payee" --lamports "$4" --blockhash "$blockhash") ;;
    large)
      what+=(--wallet sol --to "$payee" --lamports $((approval_above + $4)) --blockhash "$blockhash")
      # Only a command that does not wait prints a request that lacks approvals.
      wait=()
      ;;
    eth)
      ethereum "$4" >"asked/$3.tx"
      what+=(--wallet eth --tx "asked/$3.tx")
      ;;
  esac
  what+=(--save "asked/$3.intent")

  for try in {1..200}; do
    # Resending the same bytes cannot pay twice.
    if [ -e "asked/$3.intent" ]; then what=(--intent "asked/$3.intent"); fi
    code=0
    "$1" request submit "${what[@]}" "${wait[@]}" --json >"asked/$3.json" 2>"asked/$3.err" || code=$?
    case $code in
      0) return 0 ;;
      5) if [ "$2" = large ]; then approve "$3"; fi ;;
      6) ;;
      *) break ;;
    esac
    sleep 0.2
  done
  echo "$3: exit code $code after $try tries: $(cat "asked/$3.json" "asked/$3.err")" >>lost
  return 1
}

# Makes payments until told to stop: payer PROGRAM KIND PREFIX FIRST
payer() {
  local number=$4
  while [ ! -e enough ]; do
    if pay "$1" "$2" "$3-$number" "$number"; then echo "$3-$number" >>paid; fi
    number=$((number + 1))
  done
}

# Whether a node has signed a payment of each prefix that was prepared after a file was touched: signs NODE FILE PREFIX…
signs() {
  local prefix answers
  if [ -s lost ]; then fail "$(cat lost)"; fi
  for prefix in "${@:3}"; do
    mapfile -t answers < <(find asked -name "$prefix-*.intent" -newer "$2" | sed 's/intent$/json/')
    grep -qsE "\"signers\":\[([0-9],)*$1[],]" /dev/null "${answers[@]}" || return 1
  done
}

# Waits until each of the nodes has signed a new payment of each kind: await_signatures NODE…
await_signatures() {
  local node
  touch since
  for node; do patiently 180 signs "$node" since sol eth large; done
}

# restart_coordinator PROGRAM
restart_coordinator() {
  stop coordinator
  if ! $has_offline_node; then
    start "$1" coordinator
    return
  fi

  stop node-3
  start "$1" coordinator
  patiently 60 connected 2
  touch since
  patiently 180 signs 1 since {sol,eth,large}-{old,new}
  say "two nodes sign with a coordinator that has not seen the third, $(wc -l <paid) payments so far"
  start "${programs[node-3]}" node-3
}

upgrade() {
  local signers=(1 2 3)
  patiently 120 quietly "$new" cluster upgrade-check
  if [ "$1" = coordinator ]; then
    restart_coordinator "$new"
  else
    stop "$1"
    start "$new" "$1"
    signers=("${1#node-}")
  fi

  patiently 60 connected 3
  await_signatures "${signers[@]}"
  patiently 60 has_same_decisions
  say "$1 runs the new build, $(wc -l <paid) payments so far"
}

quietly() { "$@" >/dev/null 2>&1; }

# Runs a command with a person's key: as PROGRAM PERSON ARGUMENT…
as() { "$1" "${@:3}" --person "$2" --credential key --signing-key "custody/people/$2.key" >>people.log 2>&1; }

# Prints the policy, the address book, the number of governance records and each node's state. Always the old CLI, for one format.
decisions() {
  "$old" policy show 2>/dev/null
  "$old" address list --state all --json
  rm -f exported
  "$old" policy export --out exported --json | grep -o '"records":[0-9]*'
  "$old" node status --json | grep -oE '"(catching_up|frozen|policy_version)":[a-z0-9]*'
}

has_same_decisions() { decisions | diff decided - >decisions.diff; }

# Submits one payment and prints the exit code: try_payment ADDRESS LAMPORTS
try_payment() {
  local code=0
  "$new" request submit --wallet sol --idempotency-key "probe-$2" --initiator backend --initiator-key custody/client/initiator.key \
    --to "$1" --lamports "$2" --blockhash "$blockhash" --wait 60 >"probe-$2.log" 2>&1 || code=$?
  echo "$code"
}

mkdir asked
touch paid lost
"$old" cluster init --dir custody --nodes 3 --threshold 2 --listen "127.0.0.1:$((20000 + RANDOM % 20000))" >/dev/null
for service in "${services[@]}"; do start "$old" "$service"; done
patiently 60 connected 3
"$old" key create sol >/dev/null
"$old" key create eth --scheme ecdsa >/dev/null

wallet() {
  cat <<END
[[wallet]]
id = "$1"
key_id = "$("$old" key list | awk -v name="$1" '$1 == name { print $NF }')"
chain = "$2"
kinds = ["transfer"]
max_fee = "1000000000000000"

[[address]]
label = "payee-$1"
chain = "$2"
to = "$3"
assets = ["native"]
added = "2026-01-01T00:00:00Z"
usable_after = "2026-01-01T00:00:00Z"

[[rule]]
id = "payouts-$1"
effect = "allow"
match = { wallet = "$1", kind = ["transfer"], to = "allowlist", initiator = ["backend"] }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "1000000000000000000" }]
END
}
cat >>custody/policy.toml <<END
$(wallet sol solana:localnet "$payee")
$(wallet eth ethereum:31337 0xEeeeeEeeeEeEeeEeEeEeeEEEeeeeEeeeeeeeEEeE)

[[rule]]
id = "large"
effect = "allow"
match = { wallet = "sol", kind = ["transfer"], to = "allowlist", initiator = ["backend"], asset = "native", amount_over = "$approval_above" }
require = [{ group = "treasury", min = 2 }]

[[address_list]]
id = "exchanges"
chains = ["solana:localnet"]
assets = ["native"]
add = { group = "treasury", min = 2 }
delay = "0s"

[[rule]]
id = "to-exchanges"
effect = "allow"
match = { wallet = "sol", kind = ["transfer"], to = { list = "exchanges" }, initiator = ["backend"] }
END
sed -i '/^unfreeze = /s/delay = "[^"]*"/delay = "0s"/' custody/policy.toml
for person in alice bob; do as "$old" $person policy sign custody/policy.toml --yes --out $person.statement; done
"$old" policy activate custody/policy.toml --statement alice.statement --statement bob.statement >/dev/null

listed=7tj9biW3KRJ7EEWmVUGigHiouCTXhV2dzcyvwma7Cyu7 removed=Vote111111111111111111111111111111111111111
printf 'address,label\n%s,Current\n%s,Former\n' $listed $removed >exchanges.csv
"$old" address import exchanges.csv --list exchanges --out addition.txt --quiet >/dev/null
for person in alice bob; do as "$old" $person policy sign addition.txt --out $person.addition; done
"$old" address submit addition.txt --statement alice.addition --statement bob.addition >/dev/null
as "$old" alice address remove $removed --yes
for freeze in first second; do
  as "$old" alice freeze --out $freeze.freeze
  "$old" freeze --statement $freeze.freeze >/dev/null
  for person in alice bob; do as "$old" $person unfreeze --out $person.$freeze.unfreeze; done
  "$old" unfreeze --statement alice.$freeze.unfreeze --statement bob.$freeze.unfreeze >/dev/null
done

payer "$old" sol sol-old 1000 & payers+=($!)
payer "$new" sol sol-new 40000 & payers+=($!)
payer "$old" eth eth-old 1000 & payers+=($!)
payer "$new" eth eth-new 40000 & payers+=($!)
payer "$old" large large-old 1000 & payers+=($!)
payer "$new" large large-new 40000 & payers+=($!)
await_signatures 1 2 3
decisions >decided
if $has_offline_node; then
  restart_coordinator "$old"
  patiently 60 connected 3
  await_signatures 3
fi
say "the old build signs, $(wc -l <paid) payments so far"
for service in "${services[@]}"; do upgrade "$service"; done
touch enough
wait "${payers[@]}" || true
payers=()

if [ -s lost ]; then fail "$(cat lost)"; fi
for state in failed denied expired cancelled; do
  "$new" request list --state $state --json | grep -q '"requests":\[\]' || fail "some requests ended as $state"
done
transaction() { grep -o '"signed_tx":"[0-9a-f]*"' "$1"; }
while read -r name; do
  "$new" request submit --intent "asked/$name.intent" --wait 10 --json >again || fail "$name is no longer known"
  [ "$(transaction again)" = "$(transaction "asked/$name.json")" ] || fail "$name has two transactions"
  if [[ $name == large-* ]]; then
    [ "$(grep -o '"decision":"approve"' again | wc -l)" = 2 ] || fail "$name was signed without both approvals"
  fi
done <paid
say "$(wc -l <paid) payments, each with one transaction"

[ "$(try_payment $listed 1)" = 0 ] || fail "a recipient in the address book is no longer paid"
[ "$(try_payment $removed 2)" = 4 ] || fail "a payment to a removed recipient is not denied"
# A node that had forgotten an unfreeze would apply its freeze again.
for node in 1 2 3; do
  for freeze in first second; do
    quietly "$new" node order --config custody/node-$node/node.toml --statement $freeze.freeze || true
  done
done
[ "$(try_payment $listed 3)" = 0 ] || fail "an ended freeze is in force again"
patiently 60 has_same_decisions
say "the policy, the address book and the ended freezes are unchanged"
