#!/usr/bin/env node
// The two calls that forge makes to solc, answered by the compiler from npm, so that forge downloads none.
const fs = require("node:fs");

if (process.argv.includes("--version")) {
  console.log(`Version: ${require("solc/package.json").version}`);
} else {
  process.stdout.write(require("solc").compile(fs.readFileSync(0, "utf8")));
}
