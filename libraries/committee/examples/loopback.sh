#!/usr/bin/env bash
# Runs three `ethereum_host` processes on loopback. They pay, lose a member, replace it and pay again; then two backups rebuild the key.
# With anvil on the PATH or in QUORATE_ANVIL, a local chain mines the payments. The optional argument is a folder with the built examples.
set -euo pipefail
umask 077
if [ $# = 0 ]; then
  cd "$(dirname "$0")/../../.."
  cargo build --package quorate-committee --examples
fi
examples=$(cd "${1:-${CARGO_TARGET_DIR:-target}/debug/examples}" && pwd)
anvil=${QUORATE_ANVIL:-$(command -v anvil || true)}
first_port=${FIRST_PORT:-17101}
export COLD=0x000000000000000000000000000000000000c01d

work=$(mktemp -d)
cd "$work"
pids=() inputs=() outputs=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT

fail() { echo "$1" >&2 && exit 1; }
address_of() { echo "127.0.0.1:$((first_port + $1 - 1))"; }

# Creates host $1 with a new identity, and its line of the members file.
create() {
  local card
  rm -rf "$1" && mkdir "$1" && mkfifo "$1/input" "$1/output"
  od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$1/store.key"
  card=$(cd "$1" && "$examples/ethereum_host")
  echo "$1 ${card#card } $(address_of "$1")" >"$1/line"
}

start() {
  local input output
  cat {1,2,3}/line >"$1/members.txt"
  (cd "$1" && exec "$examples/ethereum_host" "$(address_of "$1")" <input >output) &
  pids[$1]=$!
  exec {input}>"$1/input" {output}<"$1/output"
  inputs[$1]=$input outputs[$1]=$output
  expect "$1" card >/dev/null
}

stop() {
  kill "${pids[$1]}"
  wait "${pids[$1]}" || true
  unset "pids[$1]"
}

# Reads the next line of host $1, which must start with the word $2, and leaves the rest in `value`.
expect() {
  local word
  read -r -t 200 -u "${outputs[$1]}" word value || fail "host $1 does not answer; if its port is taken, set FIRST_PORT"
  echo "host $1: $word $value"
  [ "$word" = "$2" ] || fail "expected \"$2\" from host $1"
}

# Gives host $1 the command $2, and expects the word $3.
ask() { echo "$2" >&"${inputs[$1]}" && expect "$1" "$3"; }

expect_address() {
  expect "$1" address
  [ "$value" = "${account:=$value}" ] || fail "the hosts have different addresses; do not fund them"
}

rpc() {
  curl -sS --noproxy '*' -H 'content-type: application/json' -d "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"$1\",\"params\":[$2]}" "http://$chain"
}

# Host $1 pays one ether with the nonce $2.
pay() {
  ask "$1" "pay $2 1000000000000000000" transaction
  [ -n "$anvil" ] || return 0
  value=$(rpc eth_sendRawTransactionSync "\"$value\"")
  [[ $value == *'"status":"0x1"'* ]] || fail "the payment was not mined: $value"
  echo "anvil: mined payment $2"
}

echo "== Three hosts generate a key"
account=''
for host in 1 2 3; do create "$host"; done
for host in 1 2 3; do start "$host"; done
for host in 1 2 3; do expect_address "$host"; done
if [ -n "$anvil" ]; then
  : >anvil.log
  "$anvil" --host 127.0.0.1 --port 0 >anvil.log &
  pids[0]=$!
  until chain=$(sed -n 's/^Listening on //p' anvil.log) && [ -n "$chain" ]; do
    kill -0 "${pids[0]}"
    sleep 0.2
  done
  rpc anvil_setBalance "\"$account\",\"0xffffffffffffffff\"" >/dev/null
else
  echo "anvil not found, so the payments are only signed; install Foundry to have them mined"
fi

echo "== They pay, and decline a payment outside the policy"
pay 1 0
ask 2 "pay 1 5" error

echo "== Host 3 is lost, and the other two pay"
stop 3
pay 2 1

echo "== A new host replaces it, and pays from the same address"
create 3
start 3
for host in 1 2; do
  cp 3/members.txt "$host"
  ask "$host" reload unreplaced
done
ask 1 replace replaced
expect_address 3
pay 3 2

echo "== Two backups and the recovery key rebuild the private key"
recipient=$("$examples/recover_key" new recovery.key)
for host in 2 3; do ask "$host" "backup ../backups $recipient" backups; done
"$examples/recover_key" rebuild recovery.key backups/eth.epoch-1.*.backup
