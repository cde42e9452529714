# shellcheck shell=bash disable=SC2154,SC2034
# The part of practice.sh for runbooks that need a chain: anvil, the wallet `eth`, a relayer and a watcher.

recipient=0x1111111111111111111111111111111111111111

# rpc METHOD [PARAMETERS] calls the chain, with the answer in $output.
rpc() {
  curl -fsS --noproxy '*' -H 'content-type: application/json' -o "$output" "http://$chain_address" \
    -d "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"$1\",\"params\":[${2:-}]}" 2>/dev/null && grep -q '"result"' "$output"
}

# Sends one ether to the wallet, and sets BLOCK to a block before that.
deposit() {
  rpc eth_blockNumber
  values[BLOCK]=$(($(grep -o '0x[0-9a-f]*' "$output")))
  rpc eth_sendTransaction "{\"from\":\"0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266\",\"to\":\"$wallet\",\"value\":\"0xde0b6b3a7640000\"}"
  rpc evm_mine
}

# transfer IDEMPOTENCY_KEY STATE sends a transfer, and waits for a state.
transfer() {
  on payroll "quorate transfer --wallet eth --amount '0.01 coins' --to $recipient --idempotency-key $1 --until $2"
}

# Prints the public key of a machine from `setup backend`.
key_of() { sed -n 's/^key = "\(.*\)"/\1/p' "$practice/$1/home/$1/policy-entry.toml"; }

# Prints the configuration of the relayer or the watcher.
service_config() {
  cat <<END
id = "$1"
key = "$1/client/initiator.key"
cluster = "$1/cluster.toml"

[tls]
ca = "$1/ca/ca.pem"
crl = "$1/ca/crl.pem"
cert = "$1/client/tls.pem"
key = "$1/client/tls.key"

[chain.local]
id = "ethereum:31337"
confirmations = 1
poll_interval = "500ms"

[endpoint.local]
chain = "local"
url = "http://$chain_address"
END
  [[ $1 == relayer ]] || printf '\n[watch]\nignore_wallets = ["hot"]\n'
}

# Starts the chain, and adds the wallet, the relayer and the watcher to the policy. Starts neither service.
add_chain() {
  local name anvil ahead=${QUORATE_CLOCK_AHEAD:-0d}
  anvil=${QUORATE_ANVIL:-$(command -v anvil)} || fail "this runbook needs Foundry's anvil on the PATH"
  "$anvil" --silent --host "${chain_address%:*}" --port "${chain_address#*:}" --block-time 1 \
    --timestamp $((EPOCHSECONDS + ${ahead%d} * 86400)) >"$practice/chain.log" 2>&1 &
  pids[chain]=$!
  for name in relayer watcher; do
    on $name 'quorate setup backend NAME --cluster-id CLUSTER_ID --dir NAME'
    admit $name $name "--client $name"
    service_config $name | install -o "${users[$name]%:*}" /dev/stdin "$practice/$name/home/$name.toml"
  done
  on olga 'quorate key create eth --scheme ecdsa'
  on olga 'quorate key address eth --chain ethereum:31337'
  wallet=$(grep -Eo -m 1 '0x[0-9a-fA-F]{40}' "$output")
  on alice 'quorate policy edit chain.toml --no-editor'
  cat >>"$practice/alice/home/chain.toml" <<END

[[wallet]]
id = "eth"
key_id = "${values[KEY_ID]}"
chain = "ethereum:31337"
kinds = ["transfer"]
max_fee = "10000000000000000"

[[address]]
label = "supplier"
chain = "ethereum:31337"
to = "$recipient"
assets = ["native"]
added = "2026-01-01T00:00:00Z"
usable_after = "2026-01-01T00:00:00Z"

[[rule]]
id = "suppliers"
effect = "allow"
match = { wallet = "eth", kind = ["transfer"], to = "allowlist", initiator = ["payroll"] }

[[relayer]]
id = "relayer"
key = "$(key_of relayer)"
wallets = ["eth"]
retry_approvals = [{ group = "treasury", min = 2 }]

[[guardian]]
id = "watcher"
key = "$(key_of watcher)"
END
  on alice 'quorate proposal open chain.toml'
  on bob 'quorate proposal sign PROPOSAL'
  has_version 2
  eventually rpc eth_blockNumber
  deposit
}

# Sends a transfer whose recipient refuses it after it was broadcast, and then accepts payments again.
revert_transfer() {
  rpc evm_setIntervalMining 0
  transfer "$1" sent
  rpc anvil_setCode "\"$recipient\",\"0x60006000fd\""
  rpc evm_mine
  rpc anvil_setCode "\"$recipient\",\"0x\""
  rpc evm_setIntervalMining 1
  eventually shows payroll "quorate transfer status --idempotency-key $1" unknown
}

# Gives the wallet a daily limit and the relayer daily cancellations, as `wallet add` and `relayer add` do.
limit_daily() {
  edit '/^retry_approvals/a cancellations = { count = 100, window = "1d" }
/^match = \{ wallet = "eth"/a limits = [{ scope = "wallet", window = "1d", asset = "native", max = "1000000000000000000" }]'
  on alice 'quorate policy edit daily.toml'
  on alice 'quorate proposal open daily.toml'
  on bob 'quorate proposal sign PROPOSAL'
}

# Leaves two signed transfers in the mempool, behind nonce 0 of one that the mempool has dropped. Stops the relayer.
leave_nonce_unused() {
  local name signed=()
  start relayer
  rpc evm_setIntervalMining 0
  for name in dropped second third; do
    transfer $name sent
    rpc eth_getRawTransactionByHash "\"$(grep -Eo -m 1 '0x[0-9a-f]{64}' "$output")\""
    signed+=("$(grep -o '"0x[0-9a-f]*"' "$output")")
  done
  stop relayer KILL
  rpc anvil_dropAllTransactions
  rpc eth_sendRawTransaction "${signed[1]}"
  rpc eth_sendRawTransaction "${signed[2]}"
  rpc evm_setIntervalMining 1
  values[NONCE]=0 values[URL]=http://$chain_address
}

# has_mined TRANSACTIONS TRANSFERS succeeds if the wallet has used that many nonces, and paid that many transfers.
has_mined() {
  rpc eth_getTransactionCount "\"$wallet\",\"latest\"" && grep -q "\"$(printf '0x%x' "$1")\"" "$output" &&
    rpc eth_getBalance "\"$recipient\",\"latest\"" && grep -q "\"$(printf '0x%x' $(($2 * 10 ** 16)))\"" "$output"
}

# Hangs nodes 1 and 2, and resumes the relayer. The coordinator admits its attempt only until it notices that they hang.
# If the relayer was too slow, nothing can be signed yet, so this undoes both steps and fails.
attempt_while_signers_hang() {
  kill -STOP "${pids[node1]}" "${pids[node2]}"
  kill -CONT "${pids[relayer]}"
  connected 1
  eventually shows payroll "quorate transfer status --idempotency-key $1 --json" '"attempts":'
  if grep -Fq '"attempts":[{' "$output"; then return; fi
  kill -STOP "${pids[relayer]}"
  kill -CONT "${pids[node1]}" "${pids[node2]}"
  connected 3
  eventually shows payroll "quorate transfer status --idempotency-key $1" '^state +approved'
  return 1
}

# Has the nodes waive a round that only node 3 has acknowledged: the signers hang, and the attempt expires before a freeze.
# Copies node 1's disk first.
waive_round() {
  stop node1 && cp -a "$practice/node1/var/node-1" "$practice/disk-copy" && start node1
  connected 3
  on olga 'quorate node drain 3'
  kill -STOP "${pids[relayer]}"
  transfer "$1" approved
  eventually attempt_while_signers_hang "$1"
  stop node1 KILL && stop node2 KILL && stop relayer
  wait_five_minutes node1 node2 node3
  on alice 'quorate freeze'
  start relayer
  eventually grep -q '"outcome":"waived"' "$practice/relayer.log"
  values['RECIPIENT']=$recipient
}

# Loses the coordinator's store, and recovers node 1 from that copy. Only the relayer and the other nodes then know of the waiver.
lose_waiver() {
  eventually is_cosigned_beyond 1 "$practice/disk-copy"
  stop coordinator && stop node1
  find "$practice/coordinator/var" -name 'coordinator.db*' -delete
  rm -r "$practice/node1/var/node-1" && mv "$practice/disk-copy" "$practice/node1/var/node-1"
  start coordinator && start node1
  eventually shows alice 'quorate node status' 'disk was reverted'
  on alice 'quorate policy show --json  # repeat until it succeeds'
  on node1 'sudo systemctl restart UNIT'
  on node1 'sudo quorate node recover --policy HASH --config DIR/node.toml  # repeat until it succeeds'
  eventually lacks alice 'quorate node status' 'catching up|reverted'
  on alice 'quorate unfreeze --out alice.unfreeze'
  on bob 'quorate unfreeze --out bob.unfreeze'
  on alice 'scp bob:bob.unfreeze .'
  on alice 'quorate unfreeze --statement alice.unfreeze --statement bob.unfreeze'
}
