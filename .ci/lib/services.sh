# shellcheck shell=bash disable=SC2154 # part.sh sets the other variables
# Starts the servers that parts test against. They stop when the part ends.

# The connection file of the running demo.
connection=$work/connection.toml
# The folder of the PostgreSQL server.
database=

# Runs one of PostgreSQL's programs, which refuse to run as root.
as_postgres() {
  local programs as=()
  programs=$(find /usr/lib/postgresql -name bin | sort -V | tail -1)
  if [ "$(id -u)" = 0 ]; then as=(runuser -u postgres --); fi
  (cd /tmp && PATH=$programs:$PATH "${as[@]}" "$@")
}

# Sets QUORATE_POSTGRES to a server on which tests make their databases.
start_postgres() {
  local port
  if ! compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || ! command -v psql >/dev/null; then debian postgresql; fi
  database=$(as_postgres mktemp -d /tmp/quorate-ci-XXXXXX)
  port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')

  as_postgres initdb -D "$database/data" -U quorate --auth=trust --no-sync -E UTF8 --locale=C >/dev/null
  as_postgres pg_ctl -D "$database/data" -l "$database/log" -w -o "-h 127.0.0.1 -p $port -k $database -F -c max_connections=400" start >/dev/null
  export QUORATE_POSTGRES=postgres://quorate@127.0.0.1:$port
}

stop_postgres() {
  if [ -z "$database" ]; then return 0; fi
  as_postgres pg_ctl -D "$database/data" -m immediate stop >/dev/null 2>&1 || true
  rm -rf "$database"
}

# start_cluster QUORATE [OPTION...]: starts a demo that keeps running, and writes $connection.
start_cluster() {
  "$1" demo --keep-running --connection "$connection" --dir "$(mktemp -u "$work/cluster-XXXXXX")" "${@:2}"
}

# Waits until the processes have ended, because they write into their folder while they stop.
stop_cluster() {
  local pids pid
  if [ ! -e "$connection" ]; then return 0; fi
  read -ra pids <<<"$(grep -oE '^pids = .*' "$connection" | tr -dc '0-9 ')"
  kill "${pids[@]}" 2>/dev/null || true
  for pid in "${pids[@]}"; do
    for _ in {1..300}; do
      # A process that has ended but that nobody has reaped has no program.
      if [ ! -e "/proc/$pid/exe" ]; then continue 2; fi
      sleep 0.1
    done
    kill -KILL "$pid" 2>/dev/null || true
  done
  rm "$connection"
}

# checked_demo QUORATE [OPTION...]: runs a demo, and has independent libraries verify what it signed.
checked_demo() {
  if ! "$1" demo "${@:2}" --json >"$work/demo.json"; then
    python3 -c 'import json, sys; said = json.load(sys.stdin); print([c for c in said.get("checks", []) if not c["ok"]] or said)' <"$work/demo.json"
    exit 1
  fi
  "$QUORATE_PYTHON" tests/chains/verify_demo.py "$work/demo.json"
}
