import type { Address, Client, Hex } from "viem";
import { getTransactionCount } from "viem/actions";
import type { Slot } from "../worker/store.js";
import { Code, check, nodeErrorOf, notSignedError, queuedPaymentError } from "./error.js";

/** An RPC has this long to count a transaction that it has accepted. */
export const COUNT_WAIT_MS = 30_000;
/** After this time, an equal request is more likely a new payment than a retry. */
export const RETRY_WINDOW_MS = 3_600_000;
export const MAX_ENTRIES = 64;
const REBROADCAST_MS = 5_000;

export interface LoggedTransaction {
  hash: Hex;
  nonce: number;
  /** The hash of the recipient, value and data. */
  payment: Hex;
  atMs: number;
}

interface OutboxEntry extends LoggedTransaction {
  /** Absent once the transaction is mined or replaced. An expired one keeps it, since any node may still hold it. */
  signed?: Hex;
  /** The recipient and function selector, which a retry keeps when it changes a deadline or a quote. */
  target: string | undefined;
  /** The RPC has lacked the transaction or an earlier one, so the user may think that the payment has failed. */
  isDelayed: boolean;
  lastRebroadcast?: "accepted" | "refused" | "unanswered";
  /** The time at which the dapp got the receipt, or a warning against paying again. */
  acknowledgedAtMs?: number;
  /** The time at which a request with the same target, but another payment, got a warning. */
  targetWarnedAtMs?: number;
  /** The time at which the dapp was told that a later request takes the nonce. */
  replaceableAtMs?: number;
  /** The time of the latest equal request while the transaction waited behind an unused nonce. */
  retriedAtMs?: number;
}

/** Rebroadcasts each transaction whose hash the dapp has, until it is mined, replaced or expired. */
export class Outbox {
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly client: Client,
    private readonly address: Address,
    private readonly slot: Slot,
  ) {
    this.#schedule([]);
  }

  add(entry: OutboxEntry): Promise<void> {
    return this.#withEntries((entries) => {
      for (const other of entries) if (other.nonce === entry.nonce) delete other.signed;
      this.#schedule([...entries, entry]);
      return this.#save([...entries, entry]);
    });
  }

  /** Records that the dapp has a transaction's receipt, so that a later equal request is a new payment. */
  acknowledge(hash: Hex): Promise<void> {
    const nowMs = Date.now();
    return this.#withEntries(async (entries) => {
      const entry = entries.find((entry) => entry.isDelayed && entry.hash === hash);
      if (!entry) return;
      entry.acknowledgedAtMs ??= nowMs;
      await this.#save(entries);
    });
  }

  /** Sends the transactions that the RPC lacks, and returns the delayed ones that can still be mined. */
  rebroadcast(): Promise<LoggedTransaction[]> {
    return this.#withEntries(async (entries) => {
      if (entries.some(isActive)) this.#schedule(entries);
      const due = entries.filter((entry) => entry.signed && (entry.isDelayed || ageMs(entry.atMs) >= COUNT_WAIT_MS));
      if (due.length === 0) return [];

      const minedCount = await getTransactionCount(this.client, { address: this.address });
      for (const entry of due) {
        if (entry.nonce < minedCount) delete entry.signed;
        if (!isActive(entry)) continue;
        const lookup = this.client.request({ method: "eth_getTransactionByHash", params: [entry.hash] });
        if (await lookup.catch(() => !entry.isDelayed)) {
          entry.lastRebroadcast = "accepted";
          continue;
        }

        // A retry must find the mark even if the page closes during the broadcast.
        for (const other of entries) if (other.signed && other.nonce >= entry.nonce) other.isDelayed = true;
        await this.#save(entries);
        entry.lastRebroadcast = await this.client
          .request({ method: "eth_sendRawTransaction", params: [entry.signed] }, { retryCount: 0 })
          .then(() => "accepted" as const)
          .catch((error) => (nodeErrorOf(error) ? "refused" : "unanswered"));
      }
      await this.#save(entries);
      return due.filter((entry) => isActive(entry) && entry.isDelayed && entry.lastRebroadcast !== "refused");
    });
  }

  /**
   * Returns the hash of an equal payment that waits behind the unused `nonce`. A retry at `nonce` would close the gap,
   * and both would execute. Throws if that payment is no longer rebroadcast.
   */
  findQueued(nonce: number, payment: Hex, requestedAtMs: number): Promise<Hex | undefined> {
    return this.#withEntries(async (entries) => {
      const equal = entries.filter((entry) => entry.signed && entry.payment === payment);
      const queued = equal.find((entry) => entry.nonce > nonce && entry.atMs <= requestedAtMs);
      // Replacing an equal transaction adds no payment.
      if (!queued || equal.some((entry) => entry.nonce === nonce)) return undefined;

      // Closing the gap can execute the transaction, so the next retry needs a warning.
      queued.isDelayed = true;
      queued.retriedAtMs = Date.now();
      await this.#save(entries);

      if (isActive(queued)) return queued.hash;
      throw queuedPaymentError(queued.hash, nonce);
    });
  }

  /** Throws if a new transaction would repeat a delayed payment, or replace another, before the dapp was warned. */
  checkConflicts(nonce: number, payment: Hex, target: string | undefined, requestedAtMs: number): Promise<void> {
    const precedesRequest = (atMs = Infinity) => atMs <= requestedAtMs;
    return this.#withEntries(async (entries) => {
      for (const entry of entries) {
        const isEqual = entry.payment === payment;
        const isSimilar = target !== undefined && entry.target === target && !precedesRequest(entry.targetWarnedAtMs);
        const isRepeated = isEqual ? entry.nonce < nonce : isSimilar && entry.nonce !== nonce;
        if (entry.isDelayed && isRepeated && !precedesRequest(entry.acknowledgedAtMs)) {
          // A similar request may be unrelated, so it must not use up the warning for an equal one.
          if (isEqual) entry.acknowledgedAtMs = Date.now();
          else entry.targetWarnedAtMs = Date.now();
          await this.#save(entries);
          throw notSignedError(entry.hash, "may have been sent late; check whether it has made this payment");
        }

        if (!entry.signed || entry.nonce !== nonce || isEqual) continue;
        if (isActive(entry) && entry.lastRebroadcast === "unanswered")
          throw notSignedError(entry.hash, "is still being sent; check the network, and wait for its receipt");
        if (!precedesRequest(entry.replaceableAtMs)) {
          entry.replaceableAtMs = Date.now();
          await this.#save(entries);
          throw notSignedError(entry.hash, "is not pending at the RPC; check it, since the next request replaces it");
        }
      }
    });
  }

  /** Many dapps wait for receipts at an RPC of their own, so rebroadcasts cannot depend on their requests. */
  #schedule(entries: OutboxEntry[]): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.rebroadcast().catch(() => {}), REBROADCAST_MS);

    // Node must not exit with the only copy of a transaction.
    const isUnanswered = ({ isDelayed, lastRebroadcast = "unanswered" }: OutboxEntry) =>
      isDelayed && lastRebroadcast === "unanswered";
    if (!entries.filter(isActive).some(isUnanswered)) this.#timer.unref?.();
  }

  #withEntries<T>(operation: (entries: OutboxEntry[]) => Promise<T>): Promise<T> {
    return this.slot.exclusively(async () => {
      const stored = await this.slot.read();
      const entries: OutboxEntry[] = stored ? JSON.parse(new TextDecoder().decode(stored.bytes)) : [];
      // A retry can come a whole window after the last rebroadcast.
      const mayBeRetried = (entry: OutboxEntry) => ageMs(entry.retriedAtMs ?? entry.atMs) < 2 * RETRY_WINDOW_MS;
      return operation(entries.filter((entry) => entry.signed || mayBeRetried(entry)));
    });
  }

  async #save(entries: OutboxEntry[]): Promise<void> {
    const needed = entries.filter((entry) => entry.signed || entry.isDelayed).slice(-MAX_ENTRIES);
    const isSaved = await this.slot.swap({ bytes: new TextEncoder().encode(JSON.stringify(needed)) });
    check(isSaved, Code.rejected, "this transaction was not signed, because another tab is sending one; check it");
  }
}

/** Returns whether a transaction is still rebroadcast: it is not mined, replaced or expired. */
function isActive(entry: OutboxEntry): entry is OutboxEntry & { signed: Hex } {
  return entry.signed !== undefined && ageMs(entry.atMs) < RETRY_WINDOW_MS;
}

/** A clock that was set back must not keep a transaction active for ever. */
function ageMs(atMs: number): number {
  return Math.abs(Date.now() - atMs);
}
