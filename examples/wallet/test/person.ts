import assert from "node:assert/strict";
import { join } from "node:path";
import type { Browser, BrowserContext, CDPSession, Locator, Page } from "playwright-core";
import { RECIPIENT, takeMail } from "./site.js";

/** A passkey in the virtual authenticator of one profile. */
export interface Passkey {
  holder: Person;
  id: Uint8Array<ArrayBuffer>;
}

/** An assertion, in a form that can pass between pages. */
interface Assertion {
  json: { id: string };
  userHandle: Uint8Array;
  results: { first: Uint8Array; second: Uint8Array };
}

declare global {
  function pickPasskey(options: PublicKeyCredentialRequestOptions): Promise<Assertion | Passkey["id"] | undefined>;
}

/**
 * Stands for the browser's list of passkeys. DevTools cannot copy a passkey's PRF to another virtual authenticator, so
 * a synced passkey is answered by the profile that made it.
 */
function installPicker(): void {
  const get = navigator.credentials?.get.bind(navigator.credentials);
  if (!get) return;
  navigator.credentials.get = async (options) => {
    const publicKey = options?.publicKey;
    const picked = publicKey && !publicKey.allowCredentials?.length ? await pickPasskey(publicKey) : undefined;
    if (!publicKey || !picked) return get(options);
    if (picked instanceof Uint8Array)
      return get({ publicKey: { ...publicKey, allowCredentials: [{ type: "public-key", id: picked }] } });
    const { json, userHandle, results } = picked;
    const methods = { toJSON: () => json, getClientExtensionResults: () => ({ prf: { results } }) };
    return { id: json.id, type: "public-key", response: { userHandle }, ...methods };
  };
}

async function assertPasskey(publicKey: PublicKeyCredentialRequestOptions): Promise<Assertion> {
  const credential = (await navigator.credentials.get({ publicKey })) as PublicKeyCredential;
  const { first, second } = credential.getClientExtensionResults().prf?.results ?? {};
  const bytes = (buffer: unknown): Uint8Array => new Uint8Array(buffer as ArrayBuffer);
  return {
    json: credential.toJSON(),
    userHandle: bytes((credential.response as AuthenticatorAssertionResponse).userHandle),
    results: { first: bytes(first), second: bytes(second) },
  };
}

/** A phone-sized browser profile with a virtual authenticator. */
export class Person {
  /** Uncaught exceptions of all pages. */
  static readonly faults: string[] = [];
  /** The passkey that the person picks at a sign-in: the last one made here, unless a test sets another. */
  passkey: Passkey | undefined;

  private constructor(
    readonly page: Page,
    private readonly cdp: CDPSession,
  ) {}

  static async at(browser: Browser | BrowserContext, url: string, hasPrf = true): Promise<Person> {
    const page = await browser.newPage({ locale: "en-GB" });
    await page.setViewportSize({ width: 375, height: 720 });
    page.setDefaultTimeout(60_000);
    page.on("pageerror", (error) => Person.faults.push(error.message));
    const cdp = await page.context().newCDPSession(page);
    await cdp.send("WebAuthn.enable");
    await cdp.send("WebAuthn.addVirtualAuthenticator", {
      options: {
        protocol: "ctap2",
        transport: "internal",
        hasResidentKey: true,
        hasUserVerification: true,
        isUserVerified: true,
        hasPrf,
      },
    });

    const person = new Person(page, cdp);
    cdp.on("WebAuthn.credentialAdded", ({ credential }) => {
      person.passkey = { holder: person, id: new Uint8Array(Buffer.from(credential.credentialId, "base64")) };
    });
    await page.exposeFunction("pickPasskey", (options: PublicKeyCredentialRequestOptions) => {
      const { holder, id } = person.passkey ?? {};
      if (!holder || !id || holder === person) return id;
      return holder.page.evaluate(assertPasskey, {
        ...options,
        allowCredentials: [{ type: "public-key" as const, id }],
      });
    });
    await page.addInitScript(installPicker);
    await page.goto(url);
    return person;
  }

  async evictStorage(): Promise<void> {
    const origin = new URL(this.page.url()).origin;
    await this.page.evaluate(() => sessionStorage.clear());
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

  /** Opens a link, and signs in as a guardian. */
  async openAsGuardian(link: string): Promise<void> {
    await this.open(link);
    await this.submit("Sign in as a guardian");
  }

  /** Returns the editable fields of the form with that button. */
  fields(button: string): Locator {
    const has = this.page.getByRole("button", { name: button, exact: true });
    return this.page.locator("form", { has }).locator("input:not([readonly])");
  }

  async fill(button: string, ...values: string[]): Promise<void> {
    for (const [index, value] of values.entries()) await this.fields(button).nth(index).fill(value);
  }

  async entries(button: string): Promise<string[]> {
    await this.fields(button).first().waitFor();
    return Promise.all((await this.fields(button).all()).map((it) => it.inputValue()));
  }

  /** Fills a form's fields in order, and presses its button. */
  async submit(name: string, ...values: string[]): Promise<void> {
    await this.fill(name, ...values);
    await this.page.getByRole("button", { name, exact: true }).click();
  }

  /** Asks for a code by mail, and adds a passkey to the account with it. */
  async replaceLostPasskey(email: string): Promise<void> {
    await this.page.getByText("I lost my passkey").click();
    await this.submit("Mail me a code", email);
    await this.sees("its code is in the terminal", "lost-passkey");
    await this.submit("Create a new passkey", await takeMail(email, "enter this code"));
    await this.sees("does not open your wallet");
  }

  async review(amount: string, recipient = RECIPIENT): Promise<void> {
    await this.submit("Send");
    await this.submit("Review", recipient, amount);
    await this.sees("Review your payment");
  }

  async pay(amount: string, recipient = RECIPIENT): Promise<void> {
    await this.review(amount, recipient);
    await this.submit("Pay");
    await this.sees("Payment sent");
    await this.submit("Done");
  }

  copy(label: string): Promise<string> {
    return this.page.getByLabel(label, { exact: true }).inputValue();
  }

  /** Reads the address or the code on the screen. */
  read(): Promise<string> {
    return this.page.locator("code").innerText();
  }

  shows(text: string): Promise<boolean> {
    return this.page.getByText(text).isVisible();
  }

  /** Waits for a text. With $SCREENSHOTS, saves the screen under a name. */
  async sees(text: string, screenshot?: string): Promise<void> {
    await this.page
      .getByText(text)
      .waitFor()
      .catch(async () => assert.fail(`no "${text}" in:\n${await this.page.innerText("body")}`));
    assert.equal(await this.page.evaluate(() => document.documentElement.scrollWidth), 375);
    const folder = process.env.SCREENSHOTS;
    if (!folder || !screenshot) return;
    // New buttons are inactive at first.
    await this.page.waitForTimeout(1_200);
    await this.page.screenshot({ path: join(folder, `${screenshot}.png`), fullPage: true });
  }
}
