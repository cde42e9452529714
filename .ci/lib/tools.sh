# shellcheck shell=bash disable=SC2154 # part.sh sets the other variables
# Installs tools: Debian's packages into the system, and all others into target/ci/tools, where later parts find them.
tools=$PWD/target/ci/tools

# Parts may run side by side, but installers may not.
installing() {
  flock "$tools/lock" "$@"
}

# debian PACKAGE[:PROGRAM]...: a package whose program is on the PATH is left out, because it may come from elsewhere.
debian() {
  local wanted missing=()
  for wanted; do
    if [[ $wanted == *:* ]] && command -v "${wanted#*:}" >/dev/null; then continue; fi
    dpkg-query -W -f '${Status}' "${wanted%:*}" 2>/dev/null | grep -q 'ok installed' || missing+=("${wanted%:*}")
  done
  if [ ${#missing[@]} = 0 ]; then return; fi
  installing apt-get update -qq
  DEBIAN_FRONTEND=noninteractive installing apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# conda FOLDER PACKAGE: installs from conda-forge, and fails if micromamba is missing.
conda() {
  if [ -e "$tools/$1/installed $2" ]; then return; fi
  command -v micromamba >/dev/null &&
    installing micromamba create --quiet --yes --prefix "$tools/$1" --channel conda-forge "$2" >/dev/null &&
    touch "$tools/$1/installed $2"
}

# Puts a Rust program on the PATH. conda-forge's build saves minutes of compiling.
rust_program() {
  if command -v "$1" >/dev/null; then return; fi
  PATH=$tools/$1/bin:$PATH
  if command -v "$1" >/dev/null || conda "$1" "$1"; then return; fi
  cargo install --quiet --locked --debug --root "$tools/$1" --target-dir "$work/$1" "$1"
}

python_with_venv() {
  python3 -c 'import ensurepip' 2>/dev/null || debian python3 python3-venv
}

# python_packages [PACKAGE...]: sets QUORATE_PYTHON to a Python with these, and the libraries that verify transactions and webhooks.
python_packages() {
  export QUORATE_PYTHON=$tools/venv/bin/python
  python_with_venv
  if [ ! -x "$tools/venv/bin/pip" ]; then installing python3 -m venv "$tools/venv"; fi
  installing "$QUORATE_PYTHON" -m pip install --quiet --disable-pip-version-check "$@" \
    solders==0.29.0 eth-account==0.14.0 bip-utils==2.12.3 embit==0.8.0 'tronpy[offline]==0.6.2' 'standardwebhooks[asymmetric]==1.4.2'
}

# Puts Node.js 26 or later on the PATH. Debian 12 has version 18.
node_js() {
  if [ "$( (node --version 2>/dev/null && echo v26.0.0) | sort -V | head -1)" = v26.0.0 ]; then return; fi
  if ! conda node nodejs=26; then echo "Node.js 26 was not found; install it or micromamba" >&2 && exit 1; fi
  PATH=$tools/node/bin:$PATH
}

# foundry anvil|cast: sets QUORATE_ANVIL or QUORATE_CAST. Foundry publishes each binary inside an npm package.
foundry() {
  node_js
  installing npm install --silent --no-fund --no-audit --prefer-offline --prefix "$tools/$1" "@foundry-rs/$1@1.7.1"
  export "QUORATE_${1^^}=$(find "$tools/$1" -path "*/bin/$1" -type f -print -quit)"
}

# Everything that `cargo test --workspace` can use: device emulators, chain nodes, a database and other third-party programs.
tools_of_the_tests() {
  debian curl:curl openssl:openssl strace:strace openssh-client:ssh-keygen bsdutils:script sqlite3:sqlite3 \
    softhsm2 opensc p11-kit p11-kit-modules libp11-kit-dev swtpm libtss2-esys-3.0.2-0 libtss2-rc0 libtss2-mu0 libtss2-tcti-swtpm0 \
    systemd prometheus rsyslog rsyslog-gnutls nginx pgbouncer litecoind hledger tinyproxy-bin
  python_packages
  foundry anvil
  # Without it, the test of the transit seal reports a skip.
  if conda vault vault; then export QUORATE_VAULT=$tools/vault/bin/vault; fi
  start_postgres
}

# The same for the slow tests, some of which spend recovered keys with third-party wallets.
tools_of_the_slow_tests() {
  tools_of_the_tests
  python_packages argon2-cffi==25.1.0
  foundry cast
  debian jq:jq xxd:xxd
}
