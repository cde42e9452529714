// Browsers that cannot run the wallet, other locations of its files, passkeys and frameworks.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { Worker as NodeWorker } from "node:worker_threads";
import { ref } from "@vue/reactivity";
import { chromium, type Page } from "playwright-core";
import { GuardianKey } from "quorate-wallet";
import { launch, launchOptions, servePage } from "./support/browser.js";
import { signInProcess } from "./support/process.js";
import { folder, newDevice } from "./support/server.js";
import { assertSigns, cardOf, createWallet, fails, guardians, keys } from "./support/wallets.js";

declare const window: {
  quorate: typeof import("quorate-wallet");
  workerUrl: string;
  trustedTypes: { createPolicy(name: string, rules: object): { createScriptURL(url: string): string } };
};

const [browser, site] = [await launch(), await servePage()];
const origin = site.resolvedUrls?.local[0]?.replace("127.0.0.1", "localhost") ?? "";
const device = { ...newDevice(), secret: undefined };
const wasmFile = new URL(import.meta.resolve("quorate-wallet/wasm"));
after(() => Promise.all([browser.close(), site.close()]));

/** Opens a page whose files have a content security policy, and whose worker runs `prelude` first. */
async function pageWith({ policy = "", prelude = "" }): Promise<Page> {
  const page = await browser.newPage();
  await page.context().route(`${origin}**`, async (route) => {
    const response = await route.fetch();
    const body = route.request().url().includes("worker") ? `${prelude};${await response.text()}` : undefined;
    await route.fulfill({ response, body, headers: { ...response.headers(), "content-security-policy": policy } });
  });
  await page.goto(origin);
  return page;
}

function openIn(page: Page): Promise<string> {
  return page.evaluate(async (options) => {
    try {
      await (await window.quorate.Wallet.open(options)).info();
      return "opens";
    } catch (error) {
      return window.quorate.findWalletError(error)?.code ?? String(error);
    }
  }, device);
}

function failingPut(name: string): string {
  return `IDBObjectStore.prototype.put = () => { throw new DOMException("", "${name}") }`;
}

test("a browser that can never run the wallet gives unsupported", async () => {
  const policy = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'; connect-src 'self'";
  const cases: [Parameters<typeof pageWith>[0], string][] = [
    [{ policy }, "opens"],
    [{ policy: policy.replace("connect-src 'self'", "") }, "unsupported"],
    [{ policy: policy.replace("worker-src 'self'", "worker-src 'none'") }, "unsupported"],
    [{ prelude: "delete globalThis.WebAssembly" }, "unsupported"],
    [{ prelude: failingPut("DataCloneError") }, "unsupported"],
    [{ prelude: failingPut("QuotaExceededError") }, "opens"],
  ];
  for (const [change, expected] of cases)
    assert.equal(await openIn(await pageWith(change)), expected, JSON.stringify(change));

  const old = await pageWith({});
  await old.evaluate("delete URL.canParse");
  assert.equal(await openIn(old), "opens");
});

// On x86-64, V8 has WebAssembly SIMD only with SSE4.1.
test("an engine without SIMD gives unsupported, and says so", { skip: process.arch !== "x64" }, async () => {
  const outcome = await signInProcess(newDevice(), { flags: ["--no-enable-sse4-1"] });
  assert.match(outcome, /^unsupported: WebAssembly SIMD is missing/);
});

test("blocked site data gives unsupported", async (t) => {
  const profile = join(folder, "blocking");
  const preferences = { profile: { default_content_setting_values: { cookies: 2 } } };
  mkdirSync(join(profile, "Default"), { recursive: true });
  writeFileSync(join(profile, "Default/Preferences"), JSON.stringify(preferences));
  const context = await chromium.launchPersistentContext(profile, launchOptions);
  t.after(() => context.close());

  const page = await context.newPage();
  await page.goto(origin);
  assert.equal(await openIn(page), "unsupported");
});

test("under Trusted Types, a page starts the worker itself, with the module at another URL", async () => {
  const page = await pageWith({ policy: "require-trusted-types-for 'script'" });
  await page.context().route("**/*.wasm", (route) => route.fulfill({ status: 404 }));
  await page.context().route("**/moved", (route) => route.fulfill({ body: readFileSync(wasmFile) }));
  assert.equal(await openIn(page), "unsupported");

  await page.evaluate(async (options) => {
    const policy = window.trustedTypes.createPolicy("wallet", { createScriptURL: String });
    const worker = () => new Worker(policy.createScriptURL(window.workerUrl), { type: "module" });
    await (await window.quorate.Wallet.open({ ...options, worker, wasmUrl: "moved" })).info();
    await window.quorate.GuardianKey.open(new Uint8Array(32).fill(7), { worker, wasmUrl: "moved" });
  }, device);
});

test("Node takes another worker and module", async () => {
  const wasmUrl = pathToFileURL(join(folder, "moved.wasm"));
  const started: NodeWorker[] = [];
  function worker(): NodeWorker {
    started.unshift(new NodeWorker(new URL(import.meta.resolve("quorate-wallet/worker")), { execArgv: [] }));
    return started[0] ?? assert.fail();
  }
  await fails(GuardianKey.open(randomBytes(32), { wasmUrl }), "unsupported");

  copyFileSync(wasmFile, wasmUrl);
  await assertSigns(await createWallet("ed25519", { ...newDevice(), worker, wasmUrl }));
  assert.equal(started.length, 1);
});

test("a passkey whose first secret comes at a sign-in is not taken for one without a PRF", async () => {
  const cases = [
    [{ hasPrf: true }, 32],
    [{}, undefined],
    [{ ctap2Version: "ctap2_1", transport: "usb", hasHmacSecret: true }, "invalidArgument"],
  ] as const;
  for (const [features, expected] of cases) {
    const page = await pageWith({});
    const cdp = await page.context().newCDPSession(page);
    const usual = {
      protocol: "ctap2",
      transport: "internal",
      hasResidentKey: true,
      hasUserVerification: true,
    } as const;
    await cdp.send("WebAuthn.enable");
    await cdp.send("WebAuthn.addVirtualAuthenticator", { options: { ...usual, isUserVerified: true, ...features } });

    const result = await page.evaluate(async () => {
      const { findWalletError, passkeyExtensions, passkeySecret } = window.quorate;
      const credential = await navigator.credentials.create({
        publicKey: {
          challenge: new Uint8Array(16),
          rp: { name: "Test" },
          user: { id: new Uint8Array(8), name: "user", displayName: "user" },
          pubKeyCredParams: [{ type: "public-key", alg: -7 }],
          authenticatorSelection: { residentKey: "required", userVerification: "required" },
          extensions: passkeyExtensions(),
        },
      });
      try {
        return passkeySecret(credential as PublicKeyCredential)?.length;
      } catch (error) {
        return findWalletError(error)?.code;
      }
    });
    assert.equal(result, expected);
  }
});

test("a passkey keeps its released store secret, and has others for the copy and for a guardian", async () => {
  const page = await pageWith({});
  const cdp = await page.context().newCDPSession(page);
  const features = { hasResidentKey: true, hasUserVerification: true, isUserVerified: true, hasPrf: true };
  await cdp.send("WebAuthn.enable");
  await cdp.send("WebAuthn.addVirtualAuthenticator", {
    options: { protocol: "ctap2", transport: "internal", ...features },
  });

  const secrets = await page.evaluate(async () => {
    const { passkeyCopySecret, passkeyExtensions, passkeySecret } = window.quorate;
    const challenge = new Uint8Array(16);
    const credentials = [
      await navigator.credentials.create({
        publicKey: {
          challenge,
          rp: { name: "Test" },
          user: { id: new Uint8Array(8), name: "user", displayName: "user" },
          pubKeyCredParams: [{ type: "public-key", alg: -7 }],
          authenticatorSelection: { residentKey: "required", userVerification: "required" },
          extensions: passkeyExtensions(),
        },
      }),
    ];
    const released = { prf: { eval: { first: new TextEncoder().encode("quorate/wallet-store/v1") } } };
    for (const extensions of [passkeyExtensions(), released, passkeyExtensions("guardian")])
      credentials.push(
        await navigator.credentials.get({ publicKey: { challenge, userVerification: "required", extensions } }),
      );
    return (credentials as PublicKeyCredential[]).map((it) => [
      passkeySecret(it)?.join(),
      passkeyCopySecret(it)?.join(),
    ]);
  });

  const [[store, copy] = [], , , [guardian] = []] = secrets;
  assert.deepEqual(secrets, [
    [store, copy],
    [store, copy],
    [store, undefined],
    [guardian, undefined],
  ]);
  assert.equal(new Set([store, copy, guardian, undefined]).size, 4);
});

test("a wallet and a guardian's key work in Vue's ref", async () => {
  const { value } = ref({ wallet: await createWallet("ed25519"), key: keys[0] ?? assert.fail() });
  await assertSigns(value.wallet);
  assert.ok(await value.key.rehearse(await cardOf(value.wallet), await value.wallet.rehearse(), guardians));
});
