#!/usr/bin/env bash
# Writes a root file system that replaces Debian's image in tests, so that they need no image registry. It has only packages that every
# Debian image has, from this machine's release and apt sources.
#
#   tests/deploy/base_image.sh FILE.tar
set -euo pipefail
archive=${1:?name the archive}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# shellcheck source=/dev/null
release=$(. /etc/os-release && echo "$VERSION_CODENAME")
# shellcheck disable=SC2016 # apt fills these in
apt-get indextargets --no-release-info --format 'deb $(REPO_URI) $(RELEASE) $(COMPONENT)' | grep -E " $release main$" | sort -u >"$work/sources.list"
apt-config dump | grep -E '^Acquire::(https?::|Check-)' >"$work/apt.conf" || true
mmdebstrap --quiet --variant=extract --include=coreutils,dash,grep,libgcc-s1,tar,util-linux --aptopt="$work/apt.conf" \
  "$release" "$archive" "$work/sources.list" </dev/null
