#!/usr/bin/env bash
# Pays through `quorate wallet rpc serve` with cast, forge script, Hardhat, viem, ethers and web3.py, and checks the balances on the chain.
#
#   tests/interop/integrations.sh QUORATE CONNECTION_FILE   against `quorate demo --chain --keep-running`
#
# Nothing else may pay from the demo's Ethereum wallet meanwhile. Needs Node 26 and Python 3.11.
set -euo pipefail
quorate=$(realpath -e "${1:?name the quorate binary}")
connection=$(realpath -e "${2:?name the connection file of a running demo}")
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cp -r "$(dirname "$0")/integrations/." "$work"
cd "$work"
export NO_COLOR=1 UV_SYSTEM_CERTS=1 QUORATE_PROFILE=none HARDHAT_DISABLE_TELEMETRY=true
field() { sed -n "s/^$1 = \"\(.*\)\"$/\1/p" "$connection" | grep .; }

(python3 -m venv venv && venv/bin/pip install --quiet --disable-pip-version-check "uv==0.14.1" &&
  venv/bin/uv pip install --quiet --python venv "web3==8.0.0") &
python=$!
npm install --silent --no-fund --no-audit --ignore-scripts --prefer-offline
PATH=$(printf '%s:' "$work"/node_modules/@foundry-rs/*-*/bin)$PATH
chmod +x node_modules/@foundry-rs/*-*/bin/*

chain=$(field rpc_url)
"$quorate" wallet rpc serve --cluster "$(field cluster)" --initiator "$(field initiator)" --initiator-key "$(field initiator_key)" \
  --wallet "$(field ethereum_wallet)" --upstream "$chain" --token-file token --listen 127.0.0.1:0 --wait 30 2>endpoint.log &
endpoint=$!
until address=$(grep -os 'http://127.0.0.1:[0-9]*' endpoint.log); do
  kill -0 "$endpoint" || { cat endpoint.log && exit 1; }
  sleep 0.1
done
RPC_URL=$address/$(cat token) TOKEN=$(field token) PAYEE=$(field ethereum_to)
FROM=$(cast rpc --rpc-url "$RPC_URL" eth_accounts | tr -d '[]"')
export RPC_URL TOKEN PAYEE FROM

balances() {
  echo "$(cast balance --rpc-url "$chain" "$PAYEE") $(cast call --rpc-url "$chain" "$TOKEN" 'balanceOf(address)' "$PAYEE" | cast to-dec)"
}

# pays NAME WEI UNITS COMMAND...: the command must pay the payee exactly this much ether and token.
pays() {
  local name=$1 expected="$2 $3" before after paid
  shift 3
  read -ra before <<<"$(balances)"
  timeout 120 "$@" >tool.log 2>&1 || { cat tool.log endpoint.log && echo "$name failed" && exit 1; }
  read -ra after <<<"$(balances)"
  paid=$(node -p "[${after[0]}n - ${before[0]}n, ${after[1]}n - ${before[1]}n].join(' ')")
  [ "$paid" = "$expected" ] || { echo "$name paid $paid instead of $expected" && exit 1; }
  echo "$name paid $paid"
}

pays "cast send" 0 11 cast send --rpc-url "$RPC_URL" --unlocked --from "$FROM" "$TOKEN" 'transfer(address,uint256)' "$PAYEE" 11
pays "forge script" 21 44 forge script script/Pay.s.sol --use "$work/solc.cjs" --offline \
  --rpc-url "$RPC_URL" --unlocked --sender "$FROM" --broadcast
pays Hardhat 31 0 node_modules/.bin/hardhat run --no-compile --network quorate hardhat-pay.js
pays viem 15 42 node viem.mjs
pays ethers 51 52 node ethers.mjs
wait "$python"
pays web3.py 61 0 venv/bin/python pay.py
