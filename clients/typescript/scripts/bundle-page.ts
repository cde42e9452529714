// Bundles the receipt page's script into the CLI crate, so that building the crate needs no Node.js. Run it with
// `npm run bundle`. The output depends only on the sources and package-lock.json.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { build } from "esbuild";

const OUTPUT = "../../cli/evidence/src/receipt/page/bundle.js";

function licenceNotice(folder: string): string {
  const { name, version } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
  return `${name} ${version}\n\n${readFileSync(`${folder}/LICENSE`, "utf8").trim()}`;
}

const { outputFiles, metafile } = await build({
  entryPoints: ["receipt-page/main.ts"],
  bundle: true,
  format: "esm",
  target: "es2022",
  // The header has the full licence texts.
  legalComments: "none",
  // Keeps the paths in the bundle's comments the same if node_modules is a symbolic link.
  preserveSymlinks: true,
  metafile: true,
  write: false,
});

const packageFolders = Object.values(metafile.outputs)
  .flatMap(({ inputs }) => Object.entries(inputs))
  .filter(([, { bytesInOutput }]) => bytesInOutput > 0)
  .flatMap(([path]) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []);
const header = [
  "Generated from clients/typescript/receipt-page by `npm run bundle`. Do not edit.",
  "Quorate is licensed under MIT or Apache-2.0. This file also contains the following libraries.",
  ...[...new Set(packageFolders)].sort().map(licenceNotice),
].join("\n\n");
const comments = header.split("\n").map((line) => `// ${line}`.trimEnd());
const script = [...comments, "", ...outputFiles.map(({ text }) => text)].join("\n");

// The HTML parser would end the inline script early or change it, and the CSP hash would then not match.
assert.doesNotMatch(script, /<\/?script|<!--|\r|\0/i, "the bundle cannot be inlined in HTML");
mkdirSync(dirname(OUTPUT), { recursive: true });
writeFileSync(OUTPUT, script);
