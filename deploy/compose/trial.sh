#!/bin/sh
# The one-time steps of compose.yaml. Each runs at every `docker compose up`, and does nothing once it has succeeded.
set -eu
step=${1:?give the step: init, policy or deposit}
chain=ethereum:31337
rpc=http://127.0.0.1:8545

init() {
  quorate cluster init --dir custody --listen 0.0.0.0:7443 --address coordinator:7443 --loosen-delay 0s
  printf '\n[http]\nlisten = "127.0.0.1:8080"\ntls = "none"\n' >>custody/coordinator/coordinator.toml
  quorate relayer init --role relayer --ca custody --endpoint "$chain=$rpc"
  quorate relayer init --role watcher --ca custody --endpoint "$chain=$rpc" --start-block 1
}

policy() {
  export QUORATE_PROFILE=custody/profiles/alice.toml
  # Key generation needs every node.
  attempts=0
  until quorate cluster status --nagios --json | grep -q '"connected": *3'; do
    attempts=$((attempts + 1))
    if [ "$attempts" = 120 ]; then
      echo "the three nodes did not connect; see 'docker compose logs coordinator node-1 node-2 node-3'" >&2
      exit 1
    fi
    sleep 1
  done
  quorate key create hot --scheme ecdsa
  quorate wallet add hot --chain "$chain" --any-recipient --initiator backend \
    --daily-limit "20 ETH" --approve-above "2 ETH" --approvals 1 --delay 0s --draft custody/policy.toml
  quorate relayer add custody/clients/*/policy-fragment.toml --yes --json >proposal.json
  quorate proposal sign "$(grep -oP 'proposal sign \K[0-9a-f]{64}' proposal.json)" --yes --profile custody/profiles/bob.toml
  quorate key address --wallet hot | grep -m 1 -oE '0x[0-9a-fA-F]{40}' >wallet.txt
}

# Sends 100 ETH to the wallet from anvil's first account.
deposit() {
  curl --silent --show-error --retry 30 --retry-delay 1 --retry-connrefused --noproxy '*' "$rpc" --json '{
    "jsonrpc": "2.0", "id": 1, "method": "eth_sendTransaction",
    "params": [{"from": "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266", "to": "'"$(cat wallet.txt)"'", "value": "0x56bc75e2d63100000"}]
  }' >deposit.json
  grep '"result"' deposit.json || { cat deposit.json >&2 && exit 1; }
}

if [ -e "$step.done" ]; then exit; fi
if [ -e "$step.started" ]; then
  echo "the step '$step' did not finish in an earlier run; delete the trial with 'docker compose down --volumes' and start it again" >&2
  exit 1
fi
touch "$step.started"
case $step in
init) init ;;
policy) policy ;;
deposit) deposit ;;
*) echo "unknown step '$step'; give init, policy or deposit" >&2 && exit 2 ;;
esac
mv "$step.started" "$step.done"
