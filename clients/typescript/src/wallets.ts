// A client's wallets: fetched once, checked against the pins, and selected by name.

import { decoding, malformed, RetryError, wrongAnswer } from "./errors.js";
import { get, type Http } from "./http.js";
import { MAX_LIFETIME_MS } from "./intent.js";
import { childrenOf, notPinned, type Pins, type WalletPin } from "./pins.js";
import { parseSelector } from "./selector.js";
import { readWallet, selectWallet, type Wallet, type WalletAnswer } from "./wallet.js";

/** How long the delays of a wallet are reused. */
const MAX_DELAYS_AGE_MS = 30_000;

/** The key under which a `Client` shares its `Wallets` within this package. */
export const WALLETS = Symbol("wallets");

/** Keeps the first key and range that it sees for each wallet. */
export class Wallets {
  readonly #http: Http;
  readonly #initiator: string;
  readonly #pins: Map<string, WalletPin>;
  readonly #known = new Map<string, Wallet>();
  /** The initiator's longest delay for each wallet. */
  readonly #delays = new Map<string, { longestMs: number; fetchedMs: number }>();
  /** The highest watched deposit index of each wallet, as last reported. */
  readonly #lastWatched = new Map<string, number | undefined>();

  constructor(http: Http, initiator: string, pins?: Pins) {
    this.#http = http;
    this.#initiator = initiator;
    this.#pins = new Map(Object.entries(pins?.wallets ?? {}));
  }

  isPinned(selector: string): boolean {
    return this.#pins.has(parseSelector(selector).id);
  }

  /** Returns a wallet whose address can be handed out for deposits. */
  async forFunding(selector: string, signal?: AbortSignal): Promise<Wallet> {
    const { id, child } = parseSelector(selector);
    const isCached = this.#known.has(id);
    const wallet = await this.pinned(selector, signal);
    if (child === undefined) return wallet;
    // The range grows with deposits.
    if (isCached && child > (this.#lastWatched.get(id) ?? -1)) await this.#fetch(id, signal);
    const last = this.#lastWatched.get(id);
    if (last !== undefined && child > last) {
      const cause = `${child} is beyond the watched range, which ends at ${last}, so a deposit would not be credited`;
      throw malformed("child", `${cause}; hand out consecutive indices, or raise the watcher's watch.lookahead`);
    }
    return wallet;
  }

  /** Returns a wallet whose key and addresses match its pin. */
  async pinned(selector: string, signal?: AbortSignal): Promise<Wallet> {
    if (!this.isPinned(selector)) throw notPinned(`wallet ${selector} has no pin`);
    return this.forSigning(selector, signal);
  }

  /** Returns a wallet that may lack a pin. Its key and addresses must not reach the caller then. */
  async forSigning(selector: string, signal?: AbortSignal): Promise<Wallet> {
    const { id, child, toChild } = parseSelector(selector);
    const pin = this.#pins.get(id);
    if (pin && ![child, toChild].every((index) => index === undefined || covers(pin, index))) {
      throw notPinned(`${selector} is outside the pinned range of deposit addresses`);
    }
    let wallet = this.#known.get(id);
    if (!wallet) {
      const answer = await this.#fetch(id, signal);
      wallet = this.#known.get(id) ?? readWallet(id, answer, pin);
      this.#known.set(id, wallet);
    }
    return selectWallet(wallet, selector);
  }

  /** Adds the longest delay that the policy can impose to the usual lifetime. */
  async defaultLifetimeMs(selector: string, usualMs: number, signal?: AbortSignal): Promise<number> {
    const { id } = parseSelector(selector);
    const last = this.#delays.get(id);
    if (!last || performance.now() - last.fetchedMs > MAX_DELAYS_AGE_MS) {
      await this.#fetch(id, signal).catch((error) => {
        // A request can be prepared during an outage, with the last known delay.
        if (!(last && error instanceof RetryError)) throw error;
      });
    }
    return Math.min(usualMs + (this.#delays.get(id)?.longestMs ?? 0), MAX_LIFETIME_MS);
  }

  async #fetch(id: string, signal?: AbortSignal): Promise<WalletAnswer> {
    const answer = await this.#http.call<WalletAnswer>(get(`/v1/wallets/${id}`), signal);
    const longestMs = decoding(() => {
      const own = (answer.delays ?? []).filter(({ initiators }) => initiators?.includes(this.#initiator) ?? true);
      return Math.max(0, ...own.map((delay) => delay.delay_ms));
    }, wrongAnswer);
    this.#delays.set(id, { longestMs, fetchedMs: performance.now() });
    this.#lastWatched.set(id, answer.last_watched_index);
    return answer;
  }
}

function covers(pin: WalletPin, index: number): boolean {
  const children = childrenOf(pin);
  return children ? index >= children.first && index <= children.last : false;
}
