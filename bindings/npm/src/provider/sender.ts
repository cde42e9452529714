import type { Chain, Client, Hex, LocalAccount, RpcTransaction, TransactionSerializable, Transport } from "viem";
import { keccak256, stringify, stringToBytes } from "viem";
import { getTransactionCount } from "viem/actions";
import type { Slot } from "../worker/store.js";
import { Code, check, nodeErrorOf, notSignedError, ProviderRpcError, queuedPaymentError } from "./error.js";
import { COUNT_WAIT_MS, type LoggedTransaction, MAX_ENTRIES, Outbox, RETRY_WINDOW_MS } from "./outbox.js";
import { openSlot } from "./storage.js";

const POLL_MS = 250;
const SELECTOR_LENGTH = "0x12345678".length;

export type ChainClient = Client<Transport, Chain>;

interface Broadcast extends LoggedTransaction {
  /** The dapp has had its hash as a result if `reported`, and in the error of a later request if `warned`. */
  state: "unreported" | "warned" | "reported";
  /** A request for a lower nonce has had a warning. That leaves the warning for the time when the nonce is used. */
  hasGapWarning?: boolean;
}

interface BroadcastLog {
  /** The latest transaction that took the account's next nonce. */
  last?: Broadcast | undefined;
  /** Transactions that may have reached the chain without being reported, and the others with their nonces. */
  entries: Broadcast[];
}

/**
 * Signs and broadcasts one account's transactions on one chain, one call at a time.
 *
 * A transaction is in the log from before its broadcast until the dapp has its hash. While it is there, a later one
 * either takes its nonce, so that at most one executes, or is not signed. Afterwards, the outbox delivers it.
 */
export class TransactionSender {
  readonly outbox: Outbox;
  readonly #slot: Slot;

  constructor(
    readonly client: ChainClient,
    private readonly account: LocalAccount,
  ) {
    const key = `${client.chain.id}/${account.address}`;
    this.#slot = openSlot(key);
    this.outbox = new Outbox(client, account.address, openSlot(`${key}/outbox`));
  }

  send(transaction: TransactionSerializable, requestedAtMs: number): Promise<Hex> {
    const { to, value = 0n, data = "0x" } = transaction;
    const payment = keccak256(stringToBytes(stringify([to, value, data]).toLowerCase()));

    return this.#slot.exclusively(async () => {
      const stored = await this.#slot.read();
      const log: BroadcastLog = stored ? JSON.parse(new TextDecoder().decode(stored.bytes)) : { entries: [] };
      if (transaction.nonce !== undefined)
        return this.#broadcast(log, transaction, payment, transaction.nonce === (await this.#count()));

      // A request from before the dapp had the hash is a payment of its own.
      const delayed = await this.outbox.rebroadcast();
      const retried = delayed.find((entry) => entry.payment === payment && entry.atMs <= requestedAtMs);
      if (retried) return retried.hash;

      const nonce = await this.#nextNonce(log, requestedAtMs);
      const earlier = await this.#reportEarlier(log, nonce, payment);
      if (earlier) return earlier;

      const queued = await this.outbox.findQueued(nonce, payment, requestedAtMs);
      if (queued) return queued;

      await this.#checkHigherNonces(log, nonce, payment);
      await this.outbox.checkConflicts(nonce, payment, targetOf(transaction), requestedAtMs);
      return this.#broadcast(log, { ...transaction, nonce }, payment, true);
    });
  }

  #count(): Promise<number> {
    return getTransactionCount(this.client, { address: this.account.address, blockTag: "pending" });
  }

  #find(hash: Hex): Promise<RpcTransaction | null> {
    return this.client.request({ method: "eth_getTransactionByHash", params: [hash] });
  }

  async #save({ last, entries: all }: BroadcastLog): Promise<void> {
    const isNeeded = ({ nonce }: Broadcast) => all.some((it) => it.nonce === nonce && it.state !== "reported");
    const entries = all.filter(isNeeded).slice(-MAX_ENTRIES);
    const isSaved = await this.#slot.swap({ bytes: new TextEncoder().encode(JSON.stringify({ last, entries })) });
    check(isSaved, Code.rejected, "another tab has sent a transaction meanwhile, so this one was not sent; check it");
  }

  /** Waits for the RPC instead of counting locally: a gap would hold transactions back, and release them all later. */
  async #nextNonce({ last }: BroadcastLog, requestedAtMs: number): Promise<number> {
    for (;;) {
      const count = await this.#count();
      // A clock that was set back must not block the account.
      if (!last || count > last.nonce || last.atMs > Date.now()) return count;
      const deadlineMs = last.atMs + COUNT_WAIT_MS;
      if (requestedAtMs >= deadlineMs) return count;

      const message = `this transaction was not signed, because the RPC does not count ${last.hash}; check that one`;
      check(Date.now() < deadlineMs, Code.rejected, message);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  /**
   * Examines the transactions whose nonces are used. Returns the hash of an unreported one that has made this payment,
   * and throws once for each that may have.
   */
  async #reportEarlier(log: BroadcastLog, nonce: number, payment: Hex): Promise<Hex | undefined> {
    const settled = log.entries.filter((it) => it.nonce < nonce);
    const found = new Map<Broadcast, RpcTransaction | null>();
    for (const it of settled) {
      // An RPC that cannot look up an old transaction must not block the account for ever.
      const lookup = this.#find(it.hash);
      found.set(it, await (isRecent(it) ? lookup : lookup.catch(() => null)));
    }

    // A lagging node may not know a transaction, so only another one in a block shows that it cannot execute.
    const isReplaced = (entry: Broadcast) =>
      settled.some((it) => it.hash !== entry.hash && it.nonce === entry.nonce && found.get(it)?.blockNumber);
    const open = settled
      .filter((it) => it.state !== "reported" && !isReplaced(it))
      .filter((it) => isRecent(it) || (it.state === "unreported" && found.get(it)));
    log.entries = log.entries.filter((entry) => entry.nonce >= nonce || open.some((it) => it.nonce === entry.nonce));

    const isRetried = (it: Broadcast) => it.payment === payment && isRecent(it);
    const retried = open.find((it) => found.get(it) && isRetried(it));
    const entry = retried ?? open.find((it) => it.state === "unreported" && (found.get(it) || isRetried(it)));
    if (!entry) return undefined;

    entry.state = retried ? "reported" : "warned";
    await this.#save(log);
    if (retried) return entry.hash;
    throw notSignedError(entry.hash, "may have been sent despite an error; check whether it has made this payment");
  }

  /**
   * Throws if using `nonce` could release an unreported transaction with a higher one: always for an equal payment,
   * because both would execute, and once for another.
   */
  async #checkHigherNonces(log: BroadcastLog, nonce: number, payment: Hex): Promise<void> {
    for (const entry of log.entries) {
      if (entry.nonce <= nonce || entry.state === "reported") continue;
      const mayBeQueued = isRecent(entry) || (await this.#find(entry.hash).catch(() => null));
      if (!mayBeQueued) continue;

      if (entry.payment === payment) throw queuedPaymentError(entry.hash, nonce);
      if (entry.hasGapWarning) continue;

      entry.hasGapWarning = true;
      await this.#save(log);
      throw notSignedError(entry.hash, `may execute after nonce ${nonce} despite an error; check it before you retry`);
    }
  }

  /** Returns the hash only if the RPC or the outbox has the transaction. */
  async #broadcast(log: BroadcastLog, transaction: TransactionSerializable, payment: Hex, isNext: boolean) {
    const serializer = this.client.chain.serializers?.transaction;
    const signed = await this.account.signTransaction(transaction, { serializer });
    const [hash, nonce] = [keccak256(signed), transaction.nonce ?? 0];
    const entry: Broadcast = { hash, nonce, payment, atMs: Date.now(), state: "unreported" };
    // If a retry has the same bytes, it is the same transaction.
    const others = log.entries.filter((it) => it.hash !== hash);
    const next = { last: isNext ? entry : log.last, entries: [...others, entry] };
    await this.#save(next);

    // The transport may repeat this request, which is safe: the same bytes execute once.
    const failure = await this.client
      .request({ method: "eth_sendRawTransaction", params: [signed] })
      .then(() => undefined)
      .catch((error: Error) => error);
    const found = failure && (await this.#find(hash).catch(() => undefined));
    const refusal = nodeErrorOf(failure);
    if (refusal && found === null) {
      await this.#save({ ...next, last: log.last }).catch(() => {});
      const message = `the RPC refused transaction ${hash}: ${refusal.message}`;
      throw new ProviderRpcError(Code.rejected, message, { hash });
    }

    const isDelayed = failure !== undefined && !found;
    const target = targetOf(transaction);
    await this.outbox.add({ hash, nonce, payment, target, atMs: Date.now(), signed, isDelayed }).catch(() => {
      const message = `transaction ${hash} could not be stored, and may not have been sent; check it`;
      if (isDelayed) throw new ProviderRpcError(Code.rejected, message, { hash });
    });

    entry.state = "reported";
    entry.atMs = Date.now();
    await this.#save(next).catch(() => {});
    return hash;
  }
}

function isRecent({ atMs }: Broadcast): boolean {
  return Date.now() - atMs < RETRY_WINDOW_MS;
}

/** Returns the recipient and function selector of a transaction that has data. */
function targetOf({ to, data = "0x" }: TransactionSerializable): string | undefined {
  return data === "0x" ? undefined : stringify([to, data.slice(0, SELECTOR_LENGTH)]).toLowerCase();
}
