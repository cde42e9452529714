// The stores that releases of this package wrote. tests/compat/README.md describes the archives.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { type AddressFormat, type KeyType, Wallet } from "quorate-wallet";

const RELEASES = ["c51f889c", "f1ac19c2", "a2c778e9", "85139b1b"];
/** Reading a store makes no request. */
const UNUSED_URL = "https://wallets.invalid";

interface Manifest {
  secret: string;
  keys: { server_key: string };
  wallets: { name: string; type: KeyType; format: AddressFormat; address: string; publicKey: string; card: string }[];
}

for (const release of RELEASES) {
  test(`the stores of ${release} open with their cards, keys and addresses`, async (context) => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-archive-"));
    context.after(() => rmSync(folder, { recursive: true }));
    const archive = `../../tests/compat/wallet-server-${release}.tar.xz`;
    execFileSync("tar", ["--extract", "--no-same-owner", "--file", archive, "--directory", folder]);
    const manifest: Manifest = JSON.parse(readFileSync(join(folder, "manifest.json"), "utf8"));
    assert.equal(manifest.wallets.length, 2);

    for (const recorded of manifest.wallets) {
      const wallet = await Wallet.open({
        name: recorded.name,
        url: UNUSED_URL,
        serverKey: manifest.keys.server_key,
        store: join(folder, "device", recorded.type),
        secret: hexToBytes(manifest.secret),
      });
      try {
        const info = await wallet.info();
        assert.equal(info?.card, recorded.card);
        assert.equal(info?.keyType, recorded.type);
        assert.equal(bytesToHex(await wallet.publicKey()), recorded.publicKey);
        assert.equal(await wallet.address(recorded.format), recorded.address);
      } finally {
        await wallet.close();
      }
    }
  });
}
