#!/usr/bin/env bash
# Packages a program, and does with the package what an operator does: in a clean Debian root, booted with systemd, without a network.
#
#   .ci/install.sh QUORATE    quorate-node must be in the same folder
#
# Needs root, mmdebstrap and systemd-container. The root is of this machine's Debian release, from its apt sources, and lies in memory. What
# happens inside is in install.guest.sh. Leaves nothing behind.
set -euo pipefail
umask 022
binary=$(realpath "${1:?name the program}")
script=$(realpath "$0")
cd "$(dirname "$script")/.."

say() { printf '%4ss  %s\n' "$SECONDS" "$*"; }

fail() {
  echo "$*" >&2
  exit 1
}

[ "$(id -u)" = 0 ] || fail "this takes root"
for program in mmdebstrap systemd-nspawn; do
  command -v $program >/dev/null || fail "$program is missing: install mmdebstrap and systemd-container"
done

# What is mounted here is seen by nobody else.
if [ "${2:-}" != --unshared ]; then exec unshare --mount bash "$script" "$binary" --unshared; fi

work=$(mktemp -d /var/tmp/quorate-install-XXXXXX)
mount -t tmpfs -o mode=700 tmpfs "$work"
root=$work/root
# The container's processes are kept in control groups below ours: systemd-nspawn would rearrange those in which it is started.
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

# Runs a command in the container; never outside of it, also while that is still being set up.
inside() {
  local init
  init=$(pgrep -P "$container" -x systemd) || return
  nsenter --target "$init" --all --root --wd env -i PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 "$@"
}

# Two versions of the same program, and the first one twice.
pack() {
  deploy/build.sh --fast --binary "$binary" --version 1 --out "$work/dist" >"$work/sums"
  (umask 077 && TZ=Asia/Tokyo deploy/build.sh --fast --binary "$binary" --version 1 --out "$work/again") | cmp - "$work/sums"
  deploy/build.sh --fast --binary "$binary" --version 2 --out "$work/dist" >/dev/null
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
wait "$packing" || fail "the packages were not built, or not the same twice"
packing=''
mv "$work"/dist/*.deb "$root/srv"
cp .ci/install.guest.sh "$root/srv"

say "boot"
mkdir "${groups[@]}"
# With a /run of its own it leaves no locks on this machine, and finds no service manager to talk to.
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
