import assert from "node:assert/strict";
import { join } from "node:path";
import type { Browser, BrowserContext, CDPSession, Page } from "playwright-core";

/** A phone-sized browser profile with a virtual authenticator. */
export class Person {
  /** Uncaught exceptions of all pages. */
  static readonly faults: string[] = [];

  private constructor(
    readonly page: Page,
    private readonly cdp: CDPSession,
    private readonly authenticatorId: string,
  ) {}

  static async at(browser: Browser | BrowserContext, url: string, hasPrf = true): Promise<Person> {
    const page = await browser.newPage({ locale: "en-GB" });
    await page.setViewportSize({ width: 375, height: 720 });
    page.setDefaultTimeout(60_000);
    page.on("pageerror", (error) => Person.faults.push(error.message));
    const cdp = await page.context().newCDPSession(page);
    await cdp.send("WebAuthn.enable");
    const { authenticatorId } = await cdp.send("WebAuthn.addVirtualAuthenticator", {
      options: {
        protocol: "ctap2",
        transport: "internal",
        hasResidentKey: true,
        hasUserVerification: true,
        isUserVerified: true,
        hasPrf,
      },
    });
    await page.goto(url);
    return new Person(page, cdp, authenticatorId);
  }

  /** Returns a function that gives the passkeys to another profile, as a password manager syncs them. */
  async exportPasskeys(): Promise<(other: Person) => Promise<void>> {
    const { credentials } = await this.cdp.send("WebAuthn.getCredentials", { authenticatorId: this.authenticatorId });
    return async ({ cdp, authenticatorId }) => {
      for (const credential of credentials) await cdp.send("WebAuthn.addCredential", { authenticatorId, credential });
    };
  }

  async copyPasskeyFrom(other: Person): Promise<void> {
    await (await other.exportPasskeys())(this);
  }

  async evictStorage(): Promise<void> {
    const origin = new URL(this.page.url()).origin;
    await this.cdp.send("Storage.clearDataForOrigin", { origin, storageTypes: "all" });
  }

  async open(link: string): Promise<void> {
    await this.page.goto("about:blank");
    await this.page.goto(link);
  }

  async signInAgain(): Promise<void> {
    await this.page.reload();
    await this.submit("Sign in with a passkey");
  }

  /** Fills a form's fields in order, and presses its button. */
  async submit(name: string, ...values: string[]): Promise<void> {
    const button = this.page.getByRole("button", { name, exact: true });
    const fields = this.page.locator("form", { has: button }).locator("input");
    for (const [index, value] of values.entries()) await fields.nth(index).fill(value);
    await button.click();
  }

  copy(label: string): Promise<string> {
    return this.page.getByLabel(label, { exact: true }).inputValue();
  }

  /** Reads the address or the code on the screen. */
  read(): Promise<string> {
    return this.page.locator("code").innerText();
  }

  /** Waits for a text. With $SCREENSHOTS, saves the screen under a name. */
  async sees(text: string, screenshot?: string): Promise<void> {
    await this.page
      .getByText(text)
      .waitFor()
      .catch(async () => assert.fail(`no "${text}" in:\n${await this.page.innerText("body")}`));
    assert.equal(await this.page.evaluate(() => document.documentElement.scrollWidth), 375);
    const folder = process.env.SCREENSHOTS;
    if (folder && screenshot) await this.page.screenshot({ path: join(folder, `${screenshot}.png`), fullPage: true });
  }

  /** Returns whether a key lies beside the stored share, as it does without a PRF. */
  hasStoredKey(): Promise<boolean> {
    return this.page.evaluate(
      () =>
        new Promise((resolve) => {
          const opened = indexedDB.open("wallet-0");
          opened.onsuccess = () => {
            const all = opened.result.transaction("wallets").objectStore("wallets").getAll();
            all.onsuccess = () => resolve(all.result[0].key !== undefined);
          };
        }),
    );
  }
}
