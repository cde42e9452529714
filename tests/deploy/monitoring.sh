#!/usr/bin/env bash
# Tests the alert rules: each fires on its test series, and a real Prometheus that scrapes the demo raises no false alert.
#   tests/deploy/monitoring.sh QUORATE_BINARY [CONNECTION_FILE]   of a `quorate demo --keep-running` that is already running; otherwise it starts one
# Needs prometheus, promtool, curl, jq and Python.
set -euo pipefail
quorate=$(realpath -e "${1:?give the quorate binary}")
deploy=$(realpath "$(dirname "$0")/../../deploy")
work=$(mktemp -d)
started=()
finish() {
  for pid in "${started[@]}"; do kill "$pid" 2>/dev/null || true; done
  for pid in "${started[@]}"; do timeout 20 tail --pid="$pid" -s 0.1 -f /dev/null || true; done
  rm -rf "$work"
}
trap finish EXIT

promtool check rules "$deploy"/prometheus/{,relayer-,watcher-}alerts.yml
promtool test rules "$deploy"/prometheus/{,relayer-,watcher-}alerts.test.yml

connection=${2:-$work/connection.toml}
setting() { sed -n "s/^$1 = \"\(.*\)\"/\1/p" "$connection"; }
if [ $# -lt 2 ]; then
  "$quorate" demo --keep-running --dir "$work/cluster" --connection "$connection" >"$work/demo.out" || { cat "$work/demo.out"; exit 1; }
  read -ra started <<<"$(setting pids)"
fi

cp "$deploy"/prometheus/{,relayer-,watcher-}alerts.yml "$(setting metrics_targets)" "$work"
sed 's/15s/1s/' "$deploy/prometheus/prometheus.yml" >"$work/prometheus.yml"
services=$(jq length "$work/prometheus-targets.json")
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
prometheus --config.file="$work/prometheus.yml" --storage.tsdb.path="$work/data" --web.listen-address="127.0.0.1:$port" 2>"$work/prometheus.log" &
started+=($!)

api() { curl --noproxy '*' -sS --fail-with-body "http://127.0.0.1:$port/api/v1/$1" "${@:2}"; }
value() { api query --data-urlencode "query=$1" 2>/dev/null | jq -r '.data.result[0].value[1]' 2>/dev/null || true; }
stirring() { api alerts | jq -r '[.data.alerts[].labels | "\(.alertname) \(.scope // .wallet // .instance)"] | sort | join(", ")'; }
# The demo deliberately exhausts one wallet's limit. Before the first scrape, the absence of metrics also raises an alert.
spent="QuorateLimitNearlySpent wallet/vault/native, QuorateLimitSpent vault"
is_silent() {
  [ "$(value 'count(count_over_time(quorate_build_info[5m]) >= 4)')" = "$services" ] && [ "$(stirring)" = "$spent" ]
}
looks=0
until is_silent; do
  if ((++looks > 120)); then
    echo "Prometheus does not scrape all $services services, or has alerts other than $spent:"
    stirring
    tail "$work/prometheus.log"
    exit 1
  fi
  sleep 0.5
done
api rules | jq -e '[.data.groups[].rules[].health] | length > 20 and all(. == "ok")' >/dev/null
[ "$(value 'count(count_over_time(ALERTS{alertstate="firing",wallet!="vault"}[1h]))')" = 1 ] || { echo "another alert has fired"; exit 1; }

jq -r '.panels[].targets[]?.expr' "$deploy/grafana/quorate.json" | sed 's/\$job/quorate/g; s/\$__rate_interval/1m/g' | while read -r query; do
  api query --data-urlencode "query=$query" >"$work/answer" || { echo "$query"; cat "$work/answer"; exit 1; }
done
echo "no false alerts in the demo, and Prometheus accepts every dashboard query"
