#!/usr/bin/env bash
# Uses the folder that deploy/release.sh has written as a user would: outside the checkout, and without Rust.
#
#   tests/deploy/release.sh FOLDER
#
# Needs Node.js 26, Python 3.11, dpkg and ssh-keygen, and downloads the packages' dependencies.
set -euo pipefail
export npm_config_{audit,fund,update_notifier}=false PIP_DISABLE_PIP_VERSION_CHECK=1
folder=$(realpath -e "${1:?give the folder of a release}")
source=$(cd "$(dirname "$0")/../.." && pwd)
work=$(mktemp -d)
# shellcheck source=.ci/lib/services.sh
source "$source/.ci/lib/services.sh"
trap 'stop_cluster; rm -rf "$work"' EXIT
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$source/Cargo.toml")
arch=$(dpkg --print-architecture)

fail() {
  echo "$*" >&2
  exit 1
}

# Runs a command that finds only the archive's programs and those of link_programs.
without_rust() {
  PATH=$work/archive/bin:$work/bin XDG_CONFIG_HOME=$work/config "$@"
}

link_programs() {
  local program
  mkdir "$work/bin"
  for program in npm sh ssh-keygen; do ln -s "$(command -v "$program")" "$work/bin"; done
  # A version manager's launcher would need more programs.
  ln -s "$(node --print process.execPath)" "$work/bin/node"
  python3 -m venv "$work/venv"
}

check_files() (
  local file crates
  cd "$folder"
  sha256sum --check --strict --quiet SHA256SUMS
  diff <(cut -d' ' -f3 SHA256SUMS | sort) <(find . -type f ! -name SHA256SUMS -printf '%P\n' | sort) ||
    fail "SHA256SUMS does not list exactly the folder's files"

  mapfile -t crates <crates.txt
  for file in "quorate-$version-linux-$arch".{tar.gz,cdx.json} image-quorate{,-node,-wallet-server}-"$version-$arch.tar.gz" \
    quorate{,-client,-wallet}-"$version.tgz" "quorate_client-$version"{.tar.gz,-py3-none-any.whl} \
    quorate{,-node-cli,-wallet-server-cli}-"$version.crate" "${crates[@]/%/-$version.crate}"; do
    [ -s "$file" ] || fail "$file is missing"
  done
  [ "$(dpkg-deb --field "quorate_${version}_$arch.deb" Version)" = "$version" ] || fail "the Debian package has another version"
)

# The packaged manifests are what the registry checks.
check_publishing_order() {
  local crate required published=' '
  while read -r crate; do
    for required in $(tar -xzOf "$folder/$crate-$version.crate" "$crate-$version/Cargo.toml" |
      sed -n 's/^\[.*dependencies\.\(quorate[a-z-]*\)\]$/\1/p'); do
      [[ $published == *" $required "* ]] || fail "crates.txt lists $crate before $required, which it requires"
    done
    published+="$crate "
  done <"$folder/crates.txt"
}

# Every example that the manual in the folder $1 links to is packaged with it.
check_example_links() {
  local page link
  grep --recursive --include='*.md' --only-matching --perl-regexp '\]\(\K(\.\./)+examples/[^)#]*' "$1" | while IFS=: read -r page link; do
    [ -e "${page%/*}/$link" ] || fail "$page links to $link, which the archive lacks; add it in deploy/build.sh"
  done
}

check_archive() {
  local program
  mkdir archive
  tar -xzf "$folder/quorate-$version-linux-$arch.tar.gz" -C archive
  for program in quorate quorate-node quorate-wallet-server; do
    [ "$(without_rust "$program" --version)" = "$program $version" ] || fail "$program has another version than $version"
  done
  check_example_links archive/share/doc/quorate/docs
  without_rust quorate demo
  without_rust quorate-wallet-server init --config wallet-server/wallet-server.toml --issuer https://login.example --audience wallet \
    --events-url http://127.0.0.1:3000/events --limit 'ethereum:1,native,0.5 ETH,1d'
}

pay_with_typescript() (
  mkdir typescript && cd typescript
  cp "$source"/examples/typescript/{package.json,withdrawal.ts} .
  without_rust npm pkg set "dependencies.quorate-client=file:$folder/quorate-client-$version.tgz"
  without_rust npm install --ignore-scripts
  without_rust npm run --silent check
  without_rust node withdrawal.ts "$connection" typescript
)

pay_with_python() {
  cp "$source/examples/python/withdrawal.py" .
  without_rust venv/bin/python -m pip install --quiet --constraint "$source/clients/python/requirements-dev.txt" \
    "$folder/quorate_client-$version-py3-none-any.whl" solders
  without_rust venv/bin/python withdrawal.py "$connection" python
}

# The part `bindings` runs wallets against a server. This only shows that the module is in the package and runs.
load_wallet_package() (
  mkdir wallet && cd wallet
  echo '{}' >package.json
  without_rust npm install --ignore-scripts "$folder/quorate-wallet-$version.tgz"
  cat >guardian.mjs <<'END'
import { GuardianKey } from "quorate-wallet";
const guardian = await GuardianKey.open(crypto.getRandomValues(new Uint8Array(32)));
await guardian.close();
END
  without_rust node guardian.mjs
)

cd "$work"
link_programs
check_files
check_publishing_order
check_archive
without_rust quorate demo --console --keep-running --connection "$connection" --dir "$work/cluster"
pay_with_typescript
pay_with_python
load_wallet_package
echo "the release's archive runs the demo, and its packages pay through it"
