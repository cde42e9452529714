// An owner's open wallet, and the state that chooses its screen.

import { Wallet } from "quorate-wallet";
import { type Login, request } from "./login.js";
import { Saved } from "./saved.js";

/** Half of a token's lifetime. */
const TOKEN_REUSE_MS = 30_000;

export interface Settings {
  serverUrl: string;
  serverKey: string;
  rpcUrl: string;
}

export type View = "home" | "send" | "guardians" | "new-passkey";

export class Session {
  wallet!: Wallet;
  /** An import or a recovery can need an empty store. The earlier ones stay, in case the server lied about them. */
  store = 0;
  #token = { text: "", time: 0 };

  private constructor(
    readonly login: Login,
    readonly settings: Settings,
    private readonly route: (session: Session) => Promise<void>,
  ) {}

  /** Opens the wallet of a login, and shows its screen. */
  static async start(login: Login, route: (session: Session) => Promise<void>): Promise<void> {
    const session = new Session(login, await request("/api/settings"), route);
    session.store = (await session.#savedStore.get()) ?? 0;
    session.wallet = await session.open();
    await session.resume();
  }

  /** Each passkey has its own stores, because its secret encrypts them. */
  get storeName(): string {
    return `wallet-${this.login.passkeyId}-${this.store}`;
  }

  get #savedStore(): Saved<number> {
    return this.saved(`store-${this.login.passkeyId}`);
  }

  /** The screen that this tab returns to after a reload. */
  get view(): View {
    return (sessionStorage.getItem(this.login.account) ?? "home") as View;
  }

  set view(view: View) {
    sessionStorage.setItem(this.login.account, view);
  }

  saved<T>(name: string): Saved<T> {
    return new Saved(`${this.login.account}/${name}`);
  }

  /** Returns the header for the wallet server. */
  async authorization(): Promise<string> {
    const time = Date.now();
    if (time - this.#token.time > TOKEN_REUSE_MS) this.#token = { text: await this.login.call("/api/token", {}), time };
    return `Bearer ${this.#token.text}`;
  }

  open(copySecret = this.login.copySecret): Promise<Wallet> {
    return Wallet.open({
      name: this.login.account,
      url: `${this.settings.serverUrl}/v1/wallets`,
      serverKey: this.settings.serverKey,
      headers: async () => ({ authorization: await this.authorization() }),
      secret: this.login.secret,
      copySecret,
      store: this.storeName,
    });
  }

  /** Shows the screen for the wallet's state. */
  resume(view = this.view): Promise<void> {
    if (view !== this.view) this.view = view;
    return this.route(this);
  }

  /** The next sign-in opens this store only after `keepStore`. */
  async useStore(store: number): Promise<void> {
    const previous = this.wallet;
    this.store = store;
    this.wallet = await this.open();
    await previous.close();
    await this.resume("home");
  }

  keepStore(): Promise<void> {
    return this.#savedStore.set(this.store);
  }

  /** Continues under another passkey. */
  async switchTo(login: Login): Promise<void> {
    await Session.start(login, this.route);
    await this.wallet.close();
  }
}
