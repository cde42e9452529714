#!/usr/bin/env bash
# Checks the TypeScript and Python clients: generated types, lints, vectors, calls to a cluster, and the examples against the built packages.
# Also rebuilds the receipt page's bundle and compares it with the committed one.
#   tests/interop/clients.sh CONNECTION_FILE   checks, against `quorate demo --chain --console --keep-running`; works in a copy of the tree
#   tests/interop/clients.sh --generate        regenerates the types from docs/openapi.json, the bundle and the root package.json
# Needs Node 26, Python 3.11, flock, jq and openssl. With a demo that has no chain, it skips what needs one.
set -euo pipefail
mode=${1:?give the connection file of a running demo, or --generate}
if [ "$mode" != --generate ]; then QUORATE_DEMO=$(realpath -e "$mode"); fi
export QUORATE_DEMO NO_COLOR=1 UV_SYSTEM_CERTS=1 npm_config_{audit,fund,update_notifier}=false npm_config_prefer_offline=true
cd "$(dirname "$0")/../.."
root=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git ls-files -z --cached --others --exclude-standard .gitignore package.json clients examples tests/vectors/client tests/vectors/tron docs/openapi.json \
  policy/tests/data/psbt | xargs -0 cp --parents -t "$work"

# A repository of that copy, so that uncommitted changes are installed from git too.
in_repository() { git -C "$work" --git-dir repository.git --work-tree . -c user.name=CI -c user.email=ci@example.com "$@"; }
git init --quiet --bare "$work/repository.git"
in_repository add .gitignore package.json clients
in_repository commit --quiet --no-gpg-sign --message "Copy the clients"

# Compares generated files with the committed ones. With --generate, replaces them and ends this language's job.
generated() {
  local file
  for file; do
    if [ "$mode" = --generate ]; then cp "$work/$file" "$root/$file"; fi
    diff -u "$root/$file" "$work/$file" || { echo "$file does not match its sources; run tests/interop/clients.sh --generate" && exit 1; }
  done
  if [ "$mode" = --generate ]; then exit; fi
}

# Runs an example twice for one invoice: the second run must be refused.
pays_once() {
  local invoice output
  invoice=$(openssl rand -hex 8)
  "$@" "$QUORATE_DEMO" "$invoice"
  if output=$("$@" "$QUORATE_DEMO" "$invoice" 2>&1) || [[ $output != *"has this idempotency key"* ]]; then
    echo "a second run for one invoice did not end in a conflict: $output" && exit 1
  fi
}

# Runs an exchange example. They take turns, because both check the balance of one recipient.
run_exchange() {
  if grep -q '^rpc_url = ' "$QUORATE_DEMO"; then
    flock "$work/exchange.lock" "$@" "$QUORATE_DEMO"
  else
    "$root/.ci/skips.sh" report "transfers, adapters and the exchange example" anvil "start the demo with --chain"
  fi
}

# Checks the installed package from CommonJS, with TypeScript's old and new module resolution.
check_commonjs() {
  local module
  cat >commonjs.cts <<'END'
import { type Signer } from "ethers";
import { Client } from "quorate-client";
import { QuorateSigner } from "quorate-client/ethers";
import { fetchWithTls } from "quorate-client/node";
const signer = (client: Client): Signer => new QuorateSigner(client, "hot");
[Client.name, fetchWithTls.name, QuorateSigner.name, signer];
END
  for module in commonjs node16; do
    "$work/clients/typescript/node_modules/.bin/tsc" --strict --skipLibCheck --target es2022 --module "$module" commonjs.cts
  done
  node commonjs.cjs
}

# npm installs only the root of a git repository, so the root has the client's manifest with paths into its folder.
# Without `type` it changes no other script's module format; the client's own package.json is packed to supply that.
root_manifest() {
  # npm runs `prepare` more than once in its clone; `cd dist` skips the later builds, in any system's shell.
  jq --arg folder clients/typescript --arg build 'npm ci --include=dev --ignore-scripts --no-audit --no-fund && npm run build' '
    del(.type, .devDependencies)
    | .private = true
    | .files = [.files[], "package.json" | "\($folder)/\(.)"]
    | (.main, .types, .typesVersions, .exports) |= walk(if type == "string" then "./\($folder)/\(ltrimstr("./"))" else . end)
    | .scripts = {prepare: "cd \($folder) && (cd dist || (\($build)))"}
  ' "$work/clients/typescript/package.json"
}

# Installs the client from a git URL into a new project, and loads it from both module systems.
check_git_install() {
  mkdir "$work/project"
  cd "$work/project"
  echo '{}' >package.json
  npm install "git+file://$work/repository.git"
  node --input-type=module --eval 'import { Client } from "quorate-client"; import { fetchWithTls } from "quorate-client/node";'
  ln -s "$work"/clients/typescript/node_modules/{ethers,@types} node_modules/
  check_commonjs
}

check_typescript() {
  cd "$work/clients/typescript"
  npm ci --ignore-scripts
  npm run --silent generate
  npm run --silent bundle
  root_manifest >"$work/package.json"
  generated clients/typescript/src/schema.ts cli/evidence/src/receipt/page/bundle.js package.json
  npm run --silent check-page
  npm run --silent lint
  npm pack --loglevel warn
  npm test --silent
  cd "$work/examples/typescript"
  npm install --ignore-scripts
  npm run --silent check
  pays_once node withdrawal.ts
  # The remaining checks reuse the packages that are already installed.
  ln -s "$work/clients/typescript/node_modules/ethers" node_modules/
  check_commonjs
  cd "$work/examples/exchange"
  ln -s ../typescript/node_modules .
  npm run --silent check
  run_exchange node exchange.ts
  check_git_install
}

check_python() {
  local script example=$work/examples/python/withdrawal.py exchange=$work/examples/exchange/exchange.py
  cd "$work/clients/python"
  python3 -m venv "$work/venv"
  export VIRTUAL_ENV=$work/venv PATH=$work/venv/bin:$PATH
  pip install --quiet --disable-pip-version-check "uv==0.14.1"
  uv pip install --quiet --requirements requirements-dev.txt
  datamodel-codegen
  generated clients/python/src/quorate_client/schema.py
  ruff check . "$example" "$exchange"
  ruff format --check src tests "$example" "$exchange"
  # Build the wheel from the source package. The commands below use only the wheel.
  uv build --quiet --no-build-isolation
  uv pip install --quiet dist/*.whl
  mypy --cache-dir /dev/null src tests "$example" "$exchange"
  # The SBOM scripts, the benchmarks, the differential tests and the chain models share these tools.
  for script in "$root"/{deploy,tests/deploy}/sbom.py "$root"/benches/*.py \
    "$root"/tests/chains/{evm_differential,solana_differential,json_server,solana_rpc,tron_api,verify_reserves}.py; do
    ruff check --isolated --no-cache "$script"
    mypy --config-file '' --cache-dir /dev/null --strict --ignore-missing-imports "$script"
  done
  ruff check --isolated --no-cache "$root"/tests/chains/{evm_world,solana_world,policy_eval}.py "$root"/tests/vectors/client/{books,closings,deposits}.py
  pytest --quiet
  pays_once python "$example"
  run_exchange python "$exchange"
}

check_typescript >"$work/typescript.log" 2>&1 &
typescript=$!
check_python >"$work/python.log" 2>&1 &
python=$!
failed=0
wait "$typescript" || failed=1
wait "$python" || failed=1
cat "$work/typescript.log" "$work/python.log"
exit "$failed"
