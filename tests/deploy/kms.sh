#!/usr/bin/env bash
# Seals a node's store with deploy/kms/aws.sh, the real aws program and moto, an emulator of AWS, on loopback. No cloud is contacted.
#
#   tests/deploy/kms.sh QUORATE MOTO_SERVER
#
# Uses the quorate-node next to QUORATE, and the aws in /usr/local/bin or /usr/bin. Needs strace.
set -Eeuo pipefail
quorate=$(realpath "${1:?pass the path of quorate}")
node=${quorate%/*}/quorate-node
moto=$(realpath "${2:?pass the path of moto_server}")
work=$(mktemp -d)
server=''
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
trap 'if [ -n "$server" ]; then kill "$server"; fi; rm -rf "$work"' EXIT
# Root refuses a program in another user's checkout.
install -m 755 "$(dirname "$0")/../../deploy/kms/aws.sh" "$work"
cd "$work"

fail() {
  echo "$*" >&2
  exit 1
}

# refused MESSAGE COMMAND...
refused() {
  if "${@:2}" >output 2>&1 </dev/null; then fail "${*:2}: succeeded"; fi
  grep -qF "$1" output || fail "${*:2}: $(cat output)"
}

port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
# The whole environment of aws and moto, so that neither finds real credentials or another endpoint.
environment=(
  PATH=/usr/local/bin:/usr/bin:/bin "AWS_ENDPOINT_URL=http://127.0.0.1:$port" AWS_EC2_METADATA_DISABLED=true
  AWS_ACCESS_KEY_ID=testing AWS_SECRET_ACCESS_KEY=testing AWS_DEFAULT_REGION=us-east-1 AWS_MAX_ATTEMPTS=1
)
isolated() { env -i "${environment[@]}" HOME="$work" "$@"; }

echo "moto and a key"
env -i "${environment[@]}" HOME="$work" "$moto" --host 127.0.0.1 --port "$port" >moto.log 2>&1 &
server=$!
until grep -q 'Running on' moto.log; do
  if ! kill -0 "$server" || [ "$SECONDS" -gt 120 ]; then fail "moto did not start: $(cat moto.log)"; fi
  sleep 0.2
done
isolated aws --version
arn=$(isolated aws kms create-key --endpoint-url "http://127.0.0.1:$port" --query KeyMetadata.Arn --output text)
environment+=("KMS_KEY=$arn")

echo "the key is in no argument, variable or file"
mkdir home
key=the-32-bytes-of-a-wrapping-key-1
traced() { isolated RUNTIME_DIRECTORY="$work/home" strace -f --seccomp-bpf -v -s 4096 -e trace=execve -o "home/$1.trace" ./aws.sh "$1"; }
printf %s $key | traced wrap >home/ciphertext
[ "$(traced unwrap <home/ciphertext)" = $key ]
grep -q '"encrypt"' home/wrap.trace
if grep -rlF -e $key -e "$(printf %s $key | base64)" home; then fail "these files contain the key"; fi
printf '[default]\ncli_history = enabled\n' >history.config
refused disable-cli_history isolated AWS_CONFIG_FILE="$work/history.config" ./aws.sh wrap

echo "a node whose only seal is in KMS"
"$quorate" cluster init --dir custody >/dev/null
config=custody/node-1/node.toml
cat >>$config <<END
[seal.kms]
kind = "program"
program = "$work/aws.sh"
env = [$(printf '"%s", ' "${environment[@]}")]
timeout = "1m"
END
"$node" seal add kms --config $config
"$node" seal remove unlock --config $config --yes
sed -i '/^\[unlock\]/,+2d' $config
rm custody/node-1/store.key
"$node" check-config $config
"$node" run --stop-on-eof --config $config </dev/null >output 2>&1
grep -q 'store unlocked.*kms' output

echo "without KMS, the node does not start and its store is unchanged"
cp custody/node-1/node.db before.db
kill "$server"
wait "$server" || true
server=''
refused 'aws.sh unwrap failed (exit status: ' "$node" run --stop-on-eof --config $config
cmp custody/node-1/node.db before.db
