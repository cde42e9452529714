// Permit2's runtime bytecode, from an MIT-licensed file of @uniswap/v4-periphery. That package also bundles GPL, AGPL and
// BUSL sources, so it is not installed: only this file is extracted from its archive, and cached.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const PACKAGE = "@uniswap/v4-periphery@1.0.3";
const FILE = "package/lib/permit2/test/utils/DeployPermit2.sol";
const SHA256 = "c1a8b89e6c39377490c3c6f7290e9cd40e59c2156333261955feee34a84d4d41";
const CACHE = new URL(`node_modules/.cache/permit2-${SHA256}.sol`, import.meta.url);
const run = promisify(execFile);

async function download() {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-permit2-"));
  try {
    const archive = await run("npm", ["pack", "--silent", "--ignore-scripts", "--prefer-offline", PACKAGE], { cwd });
    return (await run("tar", ["-xzOf", archive.stdout.trim(), FILE], { cwd })).stdout;
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

export async function permit2Bytecode() {
  const source = existsSync(CACHE) ? readFileSync(CACHE, "utf8") : await download();
  const digest = createHash("sha256").update(source).digest("hex");
  assert.equal(digest, SHA256, `wrong checksum of ${FILE}; remove node_modules/.cache and check the npm registry`);
  mkdirSync(new URL(".", CACHE), { recursive: true });
  writeFileSync(CACHE, source);
  return `0x${source.split('hex"')[1].split('"')[0]}`;
}
