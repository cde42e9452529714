#!/usr/bin/env bash
# Upgrades a cluster from one build to another under load, one process after the other, and checks that no payment is lost or made twice.
#
#   tests/deploy/rolling_upgrade.sh OLD NEW [SERVICE…]    two binaries, and optionally an upgrade order other than that in
#                                                         docs/guides/upgrades.md
#
# OLD is the latest release, f1ac19c2, or an earlier one: c51f889c, 5a494c80 or a45eb382. tests/deploy/build_released.sh builds each.
#
# Four payers submit continuously: each binary with a Solana and an Ethereum wallet. A request that does not reach the coordinator
# or takes too long is resent, as a backend would. At the end, each idempotency key has one released transaction, and nothing has failed.
#
# The old build also records an address book and two ended freezes. Every upgrade must leave them and the policy as they were.
set -euo pipefail
old=$(realpath "${1:?name the old program}")
new=$(realpath "${2:?name the new program}")
services=("${@:3}")
if [ ${#services[@]} = 0 ]; then services=(coordinator node-1 node-2 node-3); fi
work=$(mktemp -d)
cd "$work"
export QUORATE_CLUSTER=$work/custody/cluster.toml
declare -A pids
payers=()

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

all_connected() { [ "$("$new" cluster status 2>/dev/null | grep -c '^node .*connected')" = 3 ]; }

# An unsigned transfer of one gwei on chain 31337 (EIP-1559), in hexadecimal: ethereum NONCE, from 256 to 65535.
ethereum() {
  printf '02f0827a6982%04x843b9aca008504a817c80082520894%s843b9aca0080c0\n' "$1" "$(printf 'ee%.0s' {1..20})"
}

# Submits one payment, retrying until it gets a response: pay PROGRAM WALLET NAME NUMBER
pay() {
  local code try what=(--wallet "$2" --idempotency-key "$3" --initiator backend --initiator-key custody/client/initiator.key)
  if [ "$2" = sol ]; then
    what+=(--to H5hM4fqRjygvCYXnp6dgFLgZ6o4uJ8Q9z7dAsTfapHmF --lamports "$4" --blockhash LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY)
  else
    ethereum "$4" >"asked/$3.tx"
    what+=(--tx "asked/$3.tx")
  fi
  what+=(--save "asked/$3.intent")
  for try in {1..200}; do
    # Resending the same bytes cannot pay twice.
    if [ -e "asked/$3.intent" ]; then what=(--intent "asked/$3.intent"); fi
    code=0
    "$1" request submit "${what[@]}" --wait 30 --json >"asked/$3.json" 2>"asked/$3.err" || code=$?
    case $code in
      0) return 0 ;;
      5 | 6) sleep 0.2 ;;
      # The released binary reports an interrupted handshake as a refusal.
      7) if grep -q 'Io(' "asked/$3.err"; then sleep 0.2; else break; fi ;;
      *) break ;;
    esac
  done
  echo "$3: exit code $code after $try tries: $(cat "asked/$3.err")" >>lost
  return 1
}

# Makes payments until told to stop: payer PROGRAM WALLET PREFIX FIRST
payer() {
  local number=$4
  while [ ! -e enough ]; do
    if pay "$1" "$2" "$3-$number" "$number"; then echo "$3-$number" >>paid; fi
    number=$((number + 1))
  done
}

# Whether a node has signed for both wallets since a file was touched: signs NODE FILE
signs() {
  local wallet
  if [ -s lost ]; then fail "$(cat lost)"; fi
  for wallet in sol eth; do
    if [ -z "$(find asked -name "$wallet*.json" -newer "$2" -exec grep -lE "\"signers\":\[([0-9],)*$1[],]" {} +)" ]; then return 1; fi
  done
}

upgrade() {
  patiently 120 quietly "$new" cluster upgrade-check
  kill "${pids[$1]}"
  wait "${pids[$1]}" || true
  start "$new" "$1"
  touch "upgraded-$1"
  patiently 60 all_connected
  case $1 in
    node-*) patiently 120 signs "${1#node-}" "upgraded-$1" ;;
    *) for node in 1 2 3; do patiently 120 signs $node "upgraded-$1"; done ;;
  esac
  patiently 60 has_same_decisions
  say "$1 runs the new build, $(wc -l <paid) payments so far"
}

quietly() { "$@" >/dev/null 2>&1; }

# Runs a command of the old build with a person's key: as PERSON ARGUMENT…
as() { "$old" "${@:2}" --person "$1" --credential key --signing-key "custody/people/$1.key" >>people.log 2>&1; }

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
    --to "$1" --lamports "$2" --blockhash LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY --wait 60 >"probe-$2.log" 2>&1 || code=$?
  echo "$code"
}

mkdir asked
touch paid lost
"$old" cluster init --dir custody --nodes 3 --threshold 2 --listen "127.0.0.1:$((20000 + RANDOM % 20000))" >/dev/null
for service in "${services[@]}"; do start "$old" "$service"; done
patiently 60 all_connected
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
$(wallet sol solana:localnet H5hM4fqRjygvCYXnp6dgFLgZ6o4uJ8Q9z7dAsTfapHmF)
$(wallet eth ethereum:31337 0xEeeeeEeeeEeEeeEeEeEeeEEEeeeeEeeeeeeeEEeE)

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
for person in alice bob; do
  "$old" policy sign custody/policy.toml --person $person --credential key --key custody/people/$person.key --out $person.statement >>people.log 2>&1
done
"$old" policy activate custody/policy.toml --statement alice.statement --statement bob.statement >/dev/null

listed=7tj9biW3KRJ7EEWmVUGigHiouCTXhV2dzcyvwma7Cyu7 removed=Vote111111111111111111111111111111111111111
printf 'address,label\n%s,Current\n%s,Former\n' $listed $removed >exchanges.csv
"$old" address import exchanges.csv --list exchanges --out addition.txt --quiet >/dev/null
for person in alice bob; do as $person policy sign addition.txt --out $person.addition; done
"$old" address submit addition.txt --statement alice.addition --statement bob.addition >/dev/null
as alice address remove $removed --yes
for freeze in first second; do
  as alice freeze --out $freeze.freeze
  "$old" freeze --statement $freeze.freeze >/dev/null
  for person in alice bob; do as $person unfreeze --out $person.$freeze.unfreeze; done
  "$old" unfreeze --statement alice.$freeze.unfreeze --statement bob.$freeze.unfreeze >/dev/null
done

payer "$old" sol sol-old 1000 & payers+=($!)
payer "$new" sol sol-new 40000 & payers+=($!)
payer "$old" eth eth-old 1000 & payers+=($!)
payer "$new" eth eth-new 40000 & payers+=($!)
touch begun
for node in 1 2 3; do patiently 120 signs $node begun; done
decisions >decided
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
