import type { Address, Client, Hex } from "viem";
import { getTransactionCount } from "viem/actions";
import type { Slot } from "../worker/store.js";
import { Code, check, nodeErrorOf, notSignedError } from "./error.js";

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
  /** Absent once the transaction is mined, replaced or expired. */
  signed?: Hex;
  /** The RPC has lacked the transaction, so the user may think that the payment has failed. */
  isDelayed: boolean;
  lastRebroadcast?: "accepted" | "refused" | "unanswered";
  /** The time at which the dapp got the receipt, or a warning against paying again. */
  acknowledgedAtMs?: number;
  /** The time at which the dapp was told that a later request takes the nonce. */
  replaceableAtMs?: number;
}

/** Rebroadcasts each transaction whose hash the dapp has, until it is mined, replaced or expired. */
export class Outbox {
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly client: Client,
    private readonly address: Address,
    private readonly slot: Slot,
  ) {
    this.#schedule();
  }

  add(entry: OutboxEntry): Promise<void> {
    this.#schedule();
    return this.#withEntries((entries) => {
      for (const other of entries) if (other.nonce === entry.nonce) delete other.signed;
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
      if (entries.some(({ signed }) => signed)) this.#schedule();
      const due = entries.filter((entry) => entry.signed && (entry.isDelayed || ageMs(entry) >= COUNT_WAIT_MS));
      if (due.length === 0) return [];

      const minedCount = await getTransactionCount(this.client, { address: this.address });
      for (const entry of due) {
        if (entry.nonce < minedCount || ageMs(entry) >= RETRY_WINDOW_MS) delete entry.signed;
        if (!entry.signed) continue;
        const lookup = this.client.request({ method: "eth_getTransactionByHash", params: [entry.hash] });
        if (await lookup.catch(() => !entry.isDelayed)) continue;

        // A retry must find the mark even if the page closes during the broadcast.
        entry.isDelayed = true;
        await this.#save(entries);
        entry.lastRebroadcast = await this.client
          .request({ method: "eth_sendRawTransaction", params: [entry.signed] }, { retryCount: 0 })
          .then(() => "accepted" as const)
          .catch((error) => (nodeErrorOf(error) ? "refused" : "unanswered"));
      }
      await this.#save(entries);
      return due.filter((entry) => entry.signed && entry.isDelayed && entry.lastRebroadcast !== "refused");
    });
  }

  /** Throws if a new transaction would repeat a delayed payment, or replace another, before the dapp was warned. */
  checkConflicts(nonce: number, payment: Hex, requestedAtMs: number): Promise<void> {
    const precedesRequest = (atMs = Infinity) => atMs <= requestedAtMs;
    return this.#withEntries(async (entries) => {
      for (const entry of entries) {
        const isRepeated = entry.isDelayed && entry.payment === payment && entry.nonce < nonce;
        if (isRepeated && !precedesRequest(entry.acknowledgedAtMs)) {
          entry.acknowledgedAtMs = Date.now();
          await this.#save(entries);
          throw notSignedError(entry.hash, "may have been sent late; check whether it has made this payment");
        }

        if (!entry.signed || entry.nonce !== nonce || entry.payment === payment) continue;
        if (entry.lastRebroadcast === "unanswered")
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
  #schedule(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.rebroadcast().catch(() => {}), REBROADCAST_MS);
    this.#timer.unref?.();
  }

  #withEntries<T>(operation: (entries: OutboxEntry[]) => Promise<T>): Promise<T> {
    return this.slot.exclusively(async () => {
      const stored = await this.slot.read();
      const entries: OutboxEntry[] = stored ? JSON.parse(new TextDecoder().decode(stored.bytes)) : [];
      // A retry can come a whole window after the last rebroadcast.
      return operation(entries.filter((entry) => ageMs(entry) < 2 * RETRY_WINDOW_MS));
    });
  }

  async #save(entries: OutboxEntry[]): Promise<void> {
    const needed = entries.filter((entry) => entry.signed || entry.isDelayed).slice(-MAX_ENTRIES);
    const isSaved = await this.slot.swap({ bytes: new TextEncoder().encode(JSON.stringify(needed)) });
    check(isSaved, Code.rejected, "this transaction was not signed, because another tab is sending one; check it");
  }
}

/** A clock that was set back must not keep a transaction for ever. */
function ageMs({ atMs }: LoggedTransaction): number {
  return Math.abs(Date.now() - atMs);
}
