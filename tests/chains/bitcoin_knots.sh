#!/usr/bin/env bash
# Unpacks Bitcoin Knots, a fork of Bitcoin Core, into a folder, and writes the launcher FOLDER/bitcoind.
#
#   tests/chains/bitcoin_knots.sh FOLDER
#
# The package is in Debian unstable and needs that suite's C library, so it is unpacked with all its dependencies and runs with its
# own loader. The mirror is the one in apt's configuration. The system's packages and package lists do not change.
set -euo pipefail
if [ $# != 1 ]; then echo "usage: tests/chains/bitcoin_knots.sh FOLDER" >&2 && exit 2; fi
mkdir -p "$1"
cd "$1"

codename=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
# shellcheck disable=SC2016 # apt expands the field
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $codename" 'Component: main' | sed -n 1p)
if [ -z "$mirror" ]; then echo "apt has no source for $codename; add a Debian mirror to its sources" >&2 && exit 1; fi

mkdir -p apt/{lists/partial,archives/partial,sources.list.d}
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror unstable main" >apt/sources.list
: >apt/status
options=(-qq -o "Dir::State=$PWD/apt" -o "Dir::State::status=$PWD/apt/status" -o "Dir::Cache=$PWD/apt"
  -o "Dir::Etc::SourceList=$PWD/apt/sources.list" -o "Dir::Etc::SourceParts=$PWD/apt/sources.list.d" -o Acquire::Languages=none)
apt-get "${options[@]}" update --error-on=any
apt-get "${options[@]}" install --download-only --no-install-recommends bitcoin-knots
for package in apt/archives/*.deb; do dpkg-deb --extract "$package" root; done
rm -r apt

loader=$(find "$PWD/root/usr/lib" -name 'ld-linux*' -type f -print -quit)
# Knots has a stricter mempool policy of its own; -corepolicy selects Core's.
printf '#!/usr/bin/env bash\nexec %q --library-path %q %q -corepolicy "$@"\n' "$loader" "${loader%/*}" "$PWD/root/usr/bin/bitcoind" >bitcoind
chmod +x bitcoind
./bitcoind -datadir="$PWD" -nosettings -version | sed -n 1p
