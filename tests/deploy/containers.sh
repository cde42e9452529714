#!/usr/bin/env bash
# Builds the container images, and runs the Compose trial and the Helm chart as docs/guides/containers.md describes them.
#
#   tests/deploy/containers.sh QUORATE [compose|kubernetes]
#
# Packages QUORATE and the quorate-node next to it. Needs root, Python 3.11, QUORATE_ANVIL, and Debian's buildah, bubblewrap,
# mmdebstrap, iproute2 and socat. Takes the Kubernetes programs from conda-forge unless they are on the PATH. It needs no
# container engine and no image registry, and its services run in a network namespace of their own.
set -euo pipefail
umask 022
binary=$(realpath -e "${1:?give the quorate binary}")
cd "$(dirname "$0")/../.."

skip() {
  .ci/skips.sh report containers "$@"
  exit
}

has() {
  local program
  for program; do command -v "$program" >/dev/null || return; done
}

[ "$(id -u)" = 0 ] || skip root "only root can create the containers' namespaces"
[ -x "${QUORATE_ANVIL:-}" ] || skip anvil "set QUORATE_ANVIL to Foundry's anvil"
has buildah bwrap mmdebstrap ip socat || skip buildah "install buildah, bubblewrap, mmdebstrap, iproute2 and socat"

work=$(mktemp -d /var/tmp/quorate-containers-XXXXXX)
trap 'wait; rm -rf "$work"' EXIT
if ! has kube-apiserver kube-controller-manager kubectl helm etcd docker-compose; then
  has micromamba || skip kubernetes "install micromamba, or Kubernetes' servers, kubectl, helm, etcd and docker-compose"
  micromamba create --quiet --yes --prefix "$work/tools" --channel conda-forge \
    kubernetes-server=1.34 kubernetes-client kubernetes-helm=4 etcd docker-compose=5 >/dev/null
  PATH=$PATH:$work/tools/bin
fi

deploy/build.sh --fast --binary "$binary" --out "$work/dist" >/dev/null &
packing=$!
tests/deploy/base_image.sh "$work/base.tar"
wait "$packing"

# The PID namespace ends every service with the test.
mkdir "$work/run"
env -i PATH="$(dirname "$binary"):$PATH" HOME="$work/run" LANG=C.UTF-8 QUORATE_ANVIL="$QUORATE_ANVIL" \
  unshare --mount --net --pid --fork --kill-child --mount-proc \
  "$(python3 -c 'import sys; print(sys.executable)')" -B -u tests/deploy/containers/run.py "$work" "${@:2}"
