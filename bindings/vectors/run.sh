#!/usr/bin/env bash
# Cargo's runner for a test binary in wasm32. There Rust's harness prints nothing: it returns once all tests have passed, and a
# failed one traps, with its name in the stack trace.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
"$(dirname "$0")/../target/debug/generate-javascript" "$1" "$folder" --names
echo '{ "type": "module" }' >"$folder/package.json"
node --stack-trace-limit=40 --input-type=module - "$folder/$(basename "$1" .wasm)" <<'END'
import { readFileSync } from "node:fs";
const { initSync } = await import(`${process.argv[2]}.js`);
initSync({ module: readFileSync(`${process.argv[2]}_bg.wasm`) });
END
echo "passed in ${SECONDS}s"
