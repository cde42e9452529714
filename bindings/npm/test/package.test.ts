import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { type Hex, recoverMessageAddress } from "viem";
import { launch } from "./support/browser.js";
import { directUrl, folder, serverKey } from "./support/server.js";

test("the module has at most 700 kB gzipped", () => {
  const size = gzipSync(readFileSync("wasm/quorate_device_bg.wasm")).length;
  assert.ok(size <= 700_000, `${size} bytes`);
});

test("the tarball signs in a new Vite project without configuration", async (t) => {
  const root = join(folder, "project");
  mkdirSync(root);
  const { vite: viteVersion, viem } = JSON.parse(readFileSync("package.json", "utf8")).devDependencies;
  execSync(`npm pack --silent --ignore-scripts --pack-destination "${root}"`);
  writeFileSync(join(root, "package.json"), '{ "type": "module" }');
  writeFileSync(join(root, "index.html"), '<!doctype html><script type="module" src="/main.ts"></script>');
  copyFileSync("examples/first-signature.ts", join(root, "main.ts"));
  execSync(
    `npm install --silent --ignore-scripts --no-audit --prefer-offline ./*.tgz vite@${viteVersion} viem@${viem}`,
    { cwd: root },
  );

  const vite: typeof import("vite") = await import(createRequire(`${root}/`).resolve("vite"));
  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  page.on("pageerror", (error) => t.diagnostic(error.message));
  async function assertPageSigns(site: {
    resolvedUrls: { local: string[] } | null;
    close(): Promise<void>;
  }): Promise<number> {
    try {
      await page.goto(`${site.resolvedUrls?.local[0]}?${new URLSearchParams({ url: directUrl, serverKey })}`, {
        timeout: 120_000,
      });
      const [address, signature] = (await page.getByText("signed").innerText({ timeout: 120_000 })).split(" signed ");
      assert.equal(await recoverMessageAddress({ message: "hello", signature: signature as Hex }), address);
      return Number(new URL(page.url()).port);
    } finally {
      await page.goto("about:blank");
      await site.close();
    }
  }

  const config = { root, logLevel: "warn", server: { host: "127.0.0.1", port: 0 } } as const;
  const port = await assertPageSigns(await (await vite.createServer(config)).listen());
  await vite.build(config);
  // On the same port, the built page finds the stored wallet.
  await assertPageSigns(await vite.preview({ ...config, preview: { port } }));
});
