#!/usr/bin/env bash
# Builds the Debian package and tests it as an operator would, in a clean Debian root booted with systemd and without a network.
#
#   tests/deploy/install.sh QUORATE [QUORATE_NODE]
#
# QUORATE_NODE is a node that was built by itself, as deploy/build.sh builds it. The default is the quorate-node next to QUORATE.
# QUORATE_PYTHON names a Python that has the libraries of sbom.py.
#
# Needs root, mmdebstrap and systemd-container. The root uses this machine's Debian release and apt sources, and is kept in memory.
# install.guest.sh runs inside it. Leaves nothing behind.
set -euo pipefail
umask 022
binary=$(realpath "${1:?pass the path of quorate}")
node=${2:+$(realpath "$2")}
binaries=(--binary "$binary" ${node:+--node-binary "$node"})
script=$(realpath "$0")
cd "$(dirname "$script")/../.."

say() { printf '%4ss  %s\n' "$SECONDS" "$*"; }

fail() {
  echo "$*" >&2
  exit 1
}

[ "$(id -u)" = 0 ] || fail "run this as root"
for program in mmdebstrap systemd-nspawn; do
  command -v $program >/dev/null || fail "$program is missing: install mmdebstrap and systemd-container"
done

# Keep the mounts private.
if [ "${3:-}" != --unshared ]; then exec unshare --mount bash "$script" "$binary" "$node" --unshared; fi

work=$(mktemp -d /var/tmp/quorate-install-XXXXXX)
mount -t tmpfs -o mode=700 tmpfs "$work"
root=$work/root
# Run the container in child control groups: systemd-nspawn rearranges the ones that it is started in.
groups=()
while IFS=: read -r _ controller path; do
  case $controller in
  '') top=$(findmnt -n -t cgroup2 -o TARGET | head -1) ;;
  name=systemd) top=/sys/fs/cgroup/systemd ;;
  *) continue ;;
  esac
  if [ -n "$top" ]; then groups+=("$top${path%/}/${work##*/}"); fi
done </proc/self/cgroup
container='' packing=''

finish() {
  local code=$? group
  if [ -n "$packing" ]; then wait "$packing" || true; fi
  if [ -n "$container" ]; then
    if [ $code != 0 ]; then inside journalctl --no-pager -n 40 -u 'quorate-*' >&2 || true; fi
    kill "$container" 2>/dev/null || true
    wait "$container" || true
  fi
  for group in "${groups[@]}"; do
    if [ -d "$group" ]; then find "$group" -depth -type d -delete; fi
  done
  umount --lazy "$work"
  rmdir "$work"
}
trap finish EXIT

# Runs a command in the container, and fails rather than run it outside while the container is starting.
inside() {
  local init
  init=$(pgrep -P "$container" -x systemd) || return
  nsenter --target "$init" --all --root --wd env -i PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 "$@"
}

# Builds two package versions, and the first one twice to check reproducibility.
pack() {
  [[ $(deploy/build.sh "${binaries[@]}" --max-glibc 2.17 --out "$work/refused" 2>&1) == *"need glibc"* ]] || fail "--max-glibc was ignored"
  deploy/build.sh --fast "${binaries[@]}" --version 1 --out "$work/dist" >"$work/sums"
  (umask 077 && TZ=Asia/Tokyo deploy/build.sh --fast "${binaries[@]}" --version 1 --out "$work/again") | cmp - "$work/sums"
  if [ -n "${QUORATE_PYTHON:-}" ]; then
    "$QUORATE_PYTHON" tests/deploy/sbom.py "$work/dist"
  else
    .ci/skips.sh report "SBOM" cyclonedx "set QUORATE_PYTHON to a Python that has cyclonedx-python-lib[json-validation]"
  fi
  deploy/build.sh --fast "${binaries[@]}" --version 2 --out "$work/dist" >/dev/null
}

say "packages and root"
pack &
packing=$!
# shellcheck source=/dev/null
release=$(. /etc/os-release && echo "$VERSION_CODENAME")
# shellcheck disable=SC2016 # apt fills these in
apt-get indextargets --no-release-info --format 'deb $(REPO_URI) $(RELEASE) $(COMPONENT)' | grep -E " $release(-updates|-security)? main$" | sort -u >"$work/sources.list" ||
  fail "apt has no source of Debian $release"
apt-config dump | grep -E '^Acquire::(https?::|Check-)' >"$work/apt.conf" || true
mmdebstrap --variant=apt --include=systemd,dbus,softhsm2,prometheus,curl,jq --aptopt="$work/apt.conf" \
  --dpkgopt=force-unsafe-io "$release" "$root" "$work/sources.list" >"$work/bootstrap" 2>&1 </dev/null || fail "$(tail -20 "$work/bootstrap")"
wait "$packing" || fail "the packages failed to build, are not reproducible, or have a wrong SBOM"
packing=''
mv "$work"/dist/*.deb "$root/srv"
cp tests/deploy/install.guest.sh "$root/srv"

say "boot"
mkdir "${groups[@]}"
# With its own /run it leaves no locks on this machine and cannot reach the host's service manager.
# shellcheck disable=SC2016 # for the inner shell
unshare --mount bash -ec '
  mount -t tmpfs tmpfs /run
  for group; do echo $$ >"$group/cgroup.procs"; done
  exec systemd-nspawn --quiet --boot --directory "$0" --machine quorate --private-network --register=no --keep-unit \
    --link-journal=no --resolv-conf=off --timezone=off --console=pipe' "$root" "${groups[@]}" >"$work/console" 2>&1 </dev/null &
container=$!
until inside test -S /run/systemd/private 2>/dev/null; do
  kill -0 "$container" 2>/dev/null || fail "systemd did not boot: $(cat "$work/console")"
  sleep 0.2
done
inside timeout 120 systemctl is-system-running --wait >/dev/null || inside systemctl --failed --no-pager
inside bash /srv/install.guest.sh "$SECONDS"
if [ -e "$root/srv/memory-not-locked" ]; then
  .ci/skips.sh report "Debian package, hardening of a node" locked-memory "run with CAP_SYS_RESOURCE"
fi

say "the receipt, on a machine that has the tarball, the C library and no network"
other=$work/other
mkdir -p "$other/usr/local"
tar -xzf "$work"/dist/quorate-1-linux-*.tar.gz -C "$other/usr/local"
grep -q '^ExecStart=/usr/local/bin/quorate-node ' "$other/usr/local/lib/systemd/system/quorate-node@.service"
for program in "$other"/usr/local/bin/*; do ldd "$program"; done | grep -o '/[^ ]*' | sort -u | xargs cp --parents -t "$other"
install -m 644 -t "$other" "$root"/srv/{payment.receipt,custody/cluster.toml}
unshare --net chroot --userspec=65534:65534 "$other" /usr/local/bin/quorate receipt verify payment.receipt --cluster cluster.toml
unshare --net chroot --userspec=65534:65534 "$other" /usr/local/bin/quorate-node --version
say "done"
