import { execSync } from "node:child_process";
import { join } from "node:path";
import { type Browser, chromium, type Page } from "playwright-core";
import { WalletError, type WalletOptions } from "quorate-wallet";
import { build, type PreviewServer, preview } from "vite";
import { folder } from "./server.js";
import type { Device } from "./wallets.js";

declare const window: { quorate: typeof import("quorate-wallet"); wallet: object };

export const launchOptions = {
  executablePath: process.env.CHROMIUM ?? execSync("command -v chromium").toString().trim(),
  args: ["--disable-gpu", "--disable-quic"],
};

export function launch(): Promise<Browser> {
  return chromium.launch(launchOptions);
}

/** Serves a page that has the package as `window.quorate`. */
export async function servePage(): Promise<PreviewServer> {
  const config = { root: "test/support/page", logLevel: "error", build: { outDir: join(folder, "page") } } as const;
  await build(config);
  return preview({ ...config, preview: { host: "127.0.0.1", port: 0 } });
}

/** A wallet in a browser tab. */
export class Tab {
  /** The time of the last call, as the page saw it. */
  elapsedMs = 0;
  readonly wallet = new Proxy({} as Device, {
    get:
      (_, method: string) =>
      (...values: unknown[]) =>
        this.#call(method, values),
  });

  constructor(
    readonly page: Page,
    private readonly site: PreviewServer,
  ) {}

  /** Loads the page again, which stops any running call. */
  async open(options: WalletOptions): Promise<this> {
    await this.page.goto(this.site.resolvedUrls?.local[0] ?? "");
    await this.page.evaluate(async (options) => {
      window.wallet = await window.quorate.Wallet.open(options);
    }, options);
    return this;
  }

  async #call(method: string, values: unknown[]): Promise<unknown> {
    const result = await this.page.evaluate(
      ({ method, values }) => {
        const started = performance.now();
        return Reflect.get(window.wallet, method)
          .apply(window.wallet, values)
          .then(
            (value: unknown) => ({ value, elapsedMs: performance.now() - started }),
            ({ code, message }: WalletError) => ({ code, message }),
          );
      },
      { method, values },
    );
    if (result.message) throw new WalletError(result.code, result.message);
    this.elapsedMs = result.elapsedMs;
    return result.value;
  }
}
