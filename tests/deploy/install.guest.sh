#!/usr/bin/env bash
# Runs in the container of install.sh: a cluster's lifecycle from packages, with the commands of docs/guides/install.md.
set -Eeuo pipefail
[ "$(systemd-detect-virt --container)" = systemd-nspawn ] || exit 2
SECONDS=$1
cd /srv
export DEBIAN_FRONTEND=noninteractive QUORATE_CLUSTER=/srv/custody/cluster.toml
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
units=(quorate-coordinator@1 quorate-node@{1,2,3})
payee=H5hM4fqRjygvCYXnp6dgFLgZ6o4uJ8Q9z7dAsTfapHmF

say() { printf '%4ss  %s\n' "$SECONDS" "$*"; }

fail() {
  echo "$*" >&2
  exit 1
}

same() { [ "$1" = "$2" ] || fail "line ${BASH_LINENO[0]}: '$1' is not '$2'"; }

# Shows a command's output only if it fails.
quietly() { "$@" >said 2>&1 || fail "$*: exit code $?: $(cat said)"; }

patiently() {
  local until=$((SECONDS + 120))
  until "$@" >said 2>&1; do
    if [ "$SECONDS" -ge $until ]; then fail "timed out: $*: $(cat said)"; fi
    sleep 0.3
  done
}

property() { systemctl show --value -p "$2" "$1"; }
has() { [ "$(property "$1" "$2")" = "$3" ]; }
program() { readlink "/proc/$(property "$1" MainPID)/exe"; }
processes() { for unit in "${units[@]}"; do property "$unit" MainPID; done; }
connected() { quorate node status --json | jq -e "[.nodes[] | select(.connected and (.catching_up | not))] | length == $1"; }

as_node() { runuser -u quorate-node -g quorate-node -G softhsm -- "$@"; }
prometheus() { curl -fsS --get "localhost:9090/api/v1/$1" --data-urlencode "query=${2:-}"; }
scraped() { prometheus query 'count(quorate_build_info)' | jq -e '.data.result[0].value[1] == "4"'; }
alerts() { prometheus alerts | jq -e "[.data.alerts[] | select(.state == \"firing\" and .labels.alertname == \"$1\")] | length == $2"; }

# drop_in UNIT NAME, from standard input
drop_in() {
  install -D -m 644 /dev/stdin "/etc/systemd/system/$1.service.d/$2.conf"
  systemctl daemon-reload
}

pay() {
  quietly quorate request submit --wallet hot --to $payee --lamports "$1" --blockhash LbUiWL3xVV8hTFYBVdbTNrpDo41NKS6o3LHHuDzjfcY \
    --idempotency-key "pay-$1" --initiator backend --initiator-key custody/client/initiator.key --wait 120 --json --quiet
  cp said "payment-$1.json"
  same "$(jq -r .state "payment-$1.json")" released
}

say "install"
quietly apt-get install -y ./quorate_1_*.deb
same "$(dpkg --verify quorate)" ""
test -s /usr/share/man/man1/quorate-node-run.1.gz
same "$(bash -c '. /usr/share/bash-completion/completions/quorate && complete -p quorate' | grep -c _quorate)" 1

say "units"
for role in node coordinator relayer observer watcher; do
  same "$(systemd-analyze verify --man=no "quorate-$role@1.service" 2>&1)" ""
  # The threshold is out of 100. The remaining exposure is the network, and the host's root directory and users.
  quietly systemd-analyze security --offline=yes --threshold=15 "/usr/lib/systemd/system/quorate-$role@.service"
  tail -1 said
done
for file in /usr/share/quorate/drop-ins/*.conf; do
  install -D -m 644 -t /etc/systemd/system/quorate-node@all.service.d "$file"
done
same "$(systemd-analyze verify --man=no quorate-node@all.service 2>&1)" ""

say "three nodes and a coordinator"
quietly quorate cluster init --dir custody --nodes 3 --threshold 2
mkdir -p /var/backups/quorate
for folder in coordinator node-{1,2,3}; do
  quietly quorate install "custody/$folder" --backup-folder /var/backups/quorate --same-file-system
done
same "$(stat -c '%U:%G %a' /etc/quorate/node-1{,/node.toml,/tls.key} /var/lib/quorate/{node,coordinator}-1 | xargs)" \
  "root:quorate-node 750 root:quorate-node 640 quorate-node:quorate-node 600 quorate-node:quorate-node 700 quorate-coordinator:quorate-coordinator 700"
# A file simulates the hypervisor's device: its magic number, and the flag that it has a counter.
{ printf VCLK && head -c 21 /dev/zero && printf '\1' && head -c 86 /dev/zero; } >/dev/vmclock0
printf '[snapshots]\nvmclock = "/dev/vmclock0"\n' >>/etc/quorate/node-2/node.toml
port=9464
for folder in coordinator-1 node-{1,2,3}; do
  printf '[metrics]\nlisten = "127.0.0.1:%s"\n' $((port++)) >>"/etc/quorate/$folder/${folder%-*}.toml"
done

say "seals: a token for each node instead of its key file"
drop_in quorate-node@ softhsm </usr/share/quorate/drop-ins/softhsm.conf
for number in 1 2 3; do
  config=/etc/quorate/node-$number/node.toml
  quietly as_node softhsm2-util --init-token --free --label "node-$number" --so-pin 87654321 --pin "123456$number"
  echo "123456$number" | install -o quorate-node -m 600 /dev/stdin "${config%/*}/hsm.pin"
  cat >>"$config" <<END
[seal.hsm]
kind = "pkcs11"
module = "/usr/lib/softhsm/libsofthsm2.so"
token = "node-$number"
key = "quorate-seal"
pin_file = "hsm.pin"
END
  quietly as_node quorate-node seal add hsm --config "$config"
  quietly as_node quorate-node seal test --config "$config"
  quietly as_node quorate-node seal remove unlock --config "$config" --yes
  sed -i '/^\[unlock\]/,+2d' "$config"
  rm "${config%/*}/store.key"
done
quietly quorate-node check-config /etc/quorate/node-1/node.toml --user quorate-node
# SoftHSM hides all of its tokens from one process while another logs in.
for unit in "${units[@]}"; do quietly systemctl enable --now "$unit"; done
patiently connected 3

say "the node's binary and sandbox"
for number in 1 2 3; do same "$(program "quorate-node@$number")" /usr/bin/quorate-node; done
pid=$(property quorate-node@1 MainPID)
same "$(cd "/proc/$pid/root" && echo etc/quorate/* var/lib/quorate/*)" "etc/quorate/node-1 var/lib/quorate/node-1"
same "$(findmnt -N "$pid" -n -o VFS-OPTIONS /etc/quorate/node-1 | cut -d, -f1)" ro
same "$(awk '/^(CapBnd|NoNewPrivs|Seccomp):/ { print $2 }' "/proc/$pid/status" | xargs)" "0000000000000000 1 2"
grep -q . "/proc/$pid/root/proc/sys/kernel/random/boot_id"
if grep -q 'locked memory *unlimited' "/proc/$pid/limits"; then
  same "$(journalctl -u quorate-node@1 | grep -c 'hardening incomplete' || true)" 0
else
  # install.sh reports the skip: its log is outside this container.
  touch /srv/memory-not-locked
fi

say "a payment"
key_id=$(quorate key create hot --json --quiet | jq -r .key_id)
cat >>custody/policy.toml <<END
[[wallet]]
id = "hot"
key_id = "$key_id"
chain = "solana:localnet"
kinds = ["transfer"]
max_fee = "1000000"

[[address]]
label = "payee"
chain = "solana:localnet"
to = "$payee"
assets = ["native"]
added = "2026-01-01T00:00:00Z"
usable_after = "2026-01-01T00:00:00Z"

[[rule]]
id = "payouts"
effect = "allow"
match = { wallet = "hot", kind = ["transfer"], to = "allowlist", initiator = ["backend"] }
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "1000000000" }]
END
for person in alice bob; do
  quietly quorate policy sign custody/policy.toml --yes --person $person --credential key --signing-key custody/people/$person.key --out $person.statement
done
quietly quorate policy activate custody/policy.toml --statement alice.statement --statement bob.statement
pay 1

say "a scrape and an alert"
cp /usr/share/quorate/ops/prometheus/{prometheus,alerts,relayer-alerts,watcher-alerts}.yml /etc/prometheus
sed -i 's/_interval: 15s/_interval: 1s/' /etc/prometheus/prometheus.yml
jq -n '[{targets: [range(9464; 9468) | "127.0.0.1:\(.)"]}]' >/etc/prometheus/prometheus-targets.json
systemctl restart prometheus
patiently scraped
quietly alerts QuorateFrozen 0
quietly quorate freeze --person alice --credential key --signing-key custody/people/alice.key
patiently alerts QuorateFrozen 1
for person in alice bob; do
  quietly quorate unfreeze --person $person --credential key --signing-key custody/people/$person.key --out $person.unfreeze
done
quietly quorate unfreeze --statement alice.unfreeze --statement bob.unfreeze
patiently alerts QuorateFrozen 0

say "a receipt and an export"
request=$(jq -r .request_id payment-1.json)
quietly quorate receipt get "$request" --out payment.receipt
quietly quorate audit export --config /etc/quorate/coordinator-1/coordinator.toml --format csv --out trail.csv
same "$(grep "$request" trail.csv | grep -cE ',"?signature"?,')" 1

say "an invalid file stops a node without a restart"
systemctl stop quorate-node@3
cp /etc/quorate/node-3/cluster.toml cluster.good
echo wrong >/etc/quorate/node-3/cluster.toml
if systemctl start quorate-node@3 2>/dev/null; then fail "the node started"; fi
same "$(property quorate-node@3 SubState) $(property quorate-node@3 ExecMainStatus)" "failed 3"
cp cluster.good /etc/quorate/node-3/cluster.toml

say "a wrong PIN does too"
echo 7654321 >/etc/quorate/node-3/hsm.pin
if systemctl start quorate-node@3 2>/dev/null; then fail "the node started"; fi
same "$(property quorate-node@3 SubState) $(property quorate-node@3 ExecMainStatus)" "failed 3"
echo 1234563 >/etc/quorate/node-3/hsm.pin

say "from the token to a credential of systemd"
config=/etc/quorate/node-3/node.toml
printf '[seal.host]\nkind = "systemd-creds"\npath = "store.cred"\nwith_key = "host"\n' >>$config
quietly quorate node seal add host --config $config
quietly quorate node seal remove hsm --config $config --yes
sed -i '/^\[seal.hsm\]/,+5d' $config
printf '[Service]\nLoadCredentialEncrypted=quorate-seal:/etc/quorate/node-3/store.cred\n' | drop_in quorate-node@3 credential

say "the watchdog restarts a hung node"
printf '[Service]\nWatchdogSec=3s\nRestartSec=0\n' | drop_in quorate-node@3 impatient
systemctl start quorate-node@3
# Root's change to the store appears in the audit log.
patiently sh -c "quorate audit search --config $config --kind seal | grep 'added.*systemd-creds'"
pid=$(property quorate-node@3 MainPID)
kill -STOP "$pid"
rm /etc/systemd/system/quorate-node@3.service.d/impatient.conf
patiently sh -c "journalctl -u quorate-node@3 | grep 'Watchdog timeout'"
systemctl daemon-reload
patiently test ! -d "/proc/$pid"
patiently has quorate-node@3 SubState running
patiently connected 3

say "a unit that runs \`quorate node run\` still works"
printf '[Service]\nExecStart=\nExecStart=/usr/bin/quorate node run --config /etc/quorate/node-1/node.toml\n' | drop_in quorate-node@1 cli
systemctl restart quorate-node@1
same "$(program quorate-node@1)" /usr/bin/quorate
patiently connected 3
# The upgrade reloads the units, and the restart after it moves this node to quorate-node.
rm /etc/systemd/system/quorate-node@1.service.d/cli.conf

say "a host of another cluster installs and starts its services with one command"
mkdir -p founding/{north,south} /var/backups/quorate
(
  cd founding
  quietly quorate backup keygen --parts 2 --needed 2 --out parts
  id=$(quorate setup ca --dir authority --json | jq -r .cluster_id)
  quietly env -C north quorate setup host --cluster-id "$id" --node north --coordinator main --address 127.0.0.1:7543 \
    --relayer relayer --endpoint ethereum:31337=http://127.0.0.1:8545
  quietly env -C south quorate setup host --cluster-id "$id" --node south --governor alice --governor bob
  fingerprint=$(quorate setup found ./*/*.requests --threshold 2 --genesis-min 2 --recovery-key parts/recovery.pub --dir authority --json |
    jq -r .fingerprint)
  cd north
  quietly quorate setup accept ../cluster.founding --hosts 2 --fingerprint "$fingerprint" --recovery-key "$(cat ../parts/recovery.pub)"
  quietly quorate install main north relayer --name second --backup-folder /var/backups/quorate --same-file-system --start
  same "$(find . -mindepth 1 -type d)" ""
)
second=(quorate-{coordinator,node,relayer}@second)
same "$(findmnt -N "$(property quorate-node@second MainPID)" -n -o VFS-OPTIONS /var/backups/quorate/node-second | cut -d, -f1)" rw
same "$(stat -c '%U %a' /var/backups/quorate/node-second)" "quorate-node 700"
patiently sh -c "journalctl -u quorate-relayer@second | grep 'policy is unavailable; waiting'"
for unit in "${second[@]}"; do same "$(property "$unit" SubState) $(property "$unit" NRestarts)" "running 0"; done
quietly systemctl disable --now "${second[@]}"
rm -r /{etc,var/lib,var/backups}/quorate/*-second

say "an upgrade restarts nothing; the operator does, one after the other"
before=$(processes)
quietly apt-get install -y ./quorate_2_*.deb
grep -q '^quorate-node@2.service' said
same "$(processes)" "$before"
for unit in "${units[@]}"; do
  patiently quorate cluster upgrade-check
  systemctl restart "$unit"
  case $unit in
  quorate-node@*) same "$(program "$unit")" /usr/bin/quorate-node ;;
  *) same "$(program "$unit")" /usr/bin/quorate ;;
  esac
  patiently connected 3
done
pay 2
for config in /etc/quorate/*/{node,coordinator}.toml; do quietly quorate audit verify --config "$config"; done
same "$(find /var/lib/quorate -mindepth 1 -user root)" ""

say "remove and purge leave settings, stores and logs"
quietly apt-get remove -y quorate
for unit in "${units[@]}"; do same "$(property "$unit" MainPID)" 0; done
kept() { find /etc/quorate /var/lib/quorate -type f -exec sha256sum {} + | sort; }
before=$(kept)
same "$(grep -c '/node.db$' <<<"$before") $(grep -c -e '-wal$' <<<"$before" || true)" "3 0"
quietly apt-get purge -y quorate
same "$(kept)" "$before"
same "$(find /usr /etc/needrestart /etc/systemd/system/*.wants -name '*quorate*' 2>/dev/null || true)" ""
