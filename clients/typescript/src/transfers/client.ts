// Sends, awaits, lists, cancels and retries transfers.

import { hexToBytes } from "@noble/hashes/utils.js";
import { deadlineOf, isConflict, isNotFound, MAX_POLL_MS, paginate, remainingMs, submit } from "../calls.js";
import type { Client } from "../client.js";
import { identifier, matches, requestId } from "../codec.js";
import {
  AskError,
  decoding,
  ensure,
  FixError,
  keyTaken,
  malformed,
  NOT_PROOF,
  outcomeUnknown,
  QuorateError,
  RetryError,
  wrongAnswer,
} from "../errors.js";
import { get, type Http, pauseMs, post, sleep } from "../http.js";
import { checkIdempotencyKey, type Prepared, signIntent } from "../intent.js";
import type { Identity } from "../key.js";
import type { Pins } from "../pins.js";
import type { components, paths } from "../schema.js";
import type { Call } from "../statement.js";
import { WALLETS } from "../wallets.js";
import { isClosed, type Quorum } from "./closing.js";
import { checkOrder, isSameAddress, readConversion, recipientOf, type TransferOrder } from "./order.js";
import { decodeTransfer, encodeRetry, encodeTransfer } from "./payload.js";
import { hasReached, PROGRESS, readTransfer, type TransferAnswer, type TransferStatus, unverified } from "./status.js";

const DAY_MS = 86_400_000;

export interface TransferWaiting {
  /** The state to wait for; later ones count too. The wait also ends at `void`, `failed` and `unknown`. */
  until?: Exclude<(typeof PROGRESS)[number], "waiting">;
  /** Two minutes by default. At the timeout the current status is returned, and the transfer continues. */
  patienceMs?: number;
  /** Aborts the wait immediately, with the signal's reason. */
  signal?: AbortSignal;
  /** Called on each status change. */
  onStatus?: (status: TransferStatus) => void;
}

/** `limit` is the size of a page. */
export type TransferFilter = Omit<NonNullable<paths["/v1/transfers"]["get"]["parameters"]["query"]>, "cursor">;

type TransferClosing = components["schemas"]["TransferClosing"];

export type Balance = components["schemas"]["Balance"];

/** The transfer calls of a `Client`. A denied transfer is not an error: its state is `void`. */
export class Transfers {
  readonly #client: Client;
  readonly #http: Http;
  readonly #who: Identity;
  readonly #nodes: Quorum;

  constructor(client: Client, http: Http, who: Identity, pins: Pins) {
    this.#client = client;
    this.#http = http;
    this.#who = who;
    this.#nodes = { identities: pins.nodes, needed: pins.threshold };
  }

  /**
   * Prepares and submits a transfer, and with `until` waits for it. The same payment under the same idempotency key is
   * the same transfer, also after a restart; another payment under that key is a `conflict`.
   */
  async send(order: TransferOrder, waiting: TransferWaiting = {}): Promise<TransferStatus> {
    const { signal, until } = waiting;
    const deadline = transferDeadline(waiting);
    checkOrder(order);
    const status = await this.prepare(order, signal)
      .then((prepared) => this.#submit(prepared, signal))
      .catch((error) => this.#findAfterRefusal(order, error, signal))
      .catch((error) => this.#distrustDenial(error));
    return until ? this.#follow(status.id, status, deadline, waiting) : status;
  }

  /** Converts the amount under the active policy, and signs the transfer. */
  async prepare(order: TransferOrder, signal?: AbortSignal): Promise<Prepared> {
    checkOrder(order);
    const wallets = this.#client[WALLETS];
    // A derived recipient is an address to fund, so it needs a pin.
    const wallet = await (order.recipient === undefined
      ? wallets.pinned(order.wallet, signal)
      : wallets.forSigning(order.wallet, signal));
    const draft: components["schemas"]["TransferDraft"] = {
      wallet: order.wallet,
      amount: order.amount,
      recipient: recipientOf(order, wallet),
      fee_cap: order.feeCap,
    };
    const answer = await this.#http.call<components["schemas"]["PreparedTransfer"]>(
      post("/v1/transfers/prepare", draft),
      signal,
    );
    const rawTx = encodeTransfer(readConversion(order, wallet, answer));
    const lifetimeMs = order.lifetimeMs ?? (await wallets.defaultLifetimeMs(order.wallet, DAY_MS, signal));
    return signIntent({ ...order, rawTx, lifetimeMs }, wallet, this.#who, Date.now());
  }

  /** Submits a signed transfer. Returns the earlier transfer if it has the same idempotency key and payment. */
  async submit(prepared: Prepared, signal?: AbortSignal): Promise<TransferStatus> {
    return this.#submit(prepared, signal).catch((error) => this.#distrustDenial(error, prepared.id));
  }

  async #submit(prepared: Prepared, signal?: AbortSignal): Promise<TransferStatus> {
    const { intent } = prepared;
    const payment = decoding(
      () => decodeTransfer(hexToBytes(intent.raw_tx)),
      (why) => malformed("signed_intent", `is not a transfer: ${why}`),
    );
    const answer = await submit<TransferAnswer>(this.#http, "/v1/transfers", prepared, signal);
    const status = await this.#verify(answer.id, answer, signal);
    const isSame =
      (["cluster_id", "wallet", "chain", "initiator", "idempotency_key"] as const).every(
        (field) => status.intent[field] === intent[field],
      ) &&
      (["asset", "amount", "recipient", "memo"] as const).every((field) => status.payment[field] === payment[field]);
    if (!isSame) throw wrongAnswer(`transfer ${status.id} is another payment than the submitted ${prepared.id}`);
    return status;
  }

  async get(id: string, signal?: AbortSignal): Promise<TransferStatus> {
    return this.#verify(id, await this.#read(get(pathOf(id)), signal, id), signal);
  }

  /** Returns this initiator's transfer with the idempotency key. */
  async getByKey(idempotencyKey: string, signal?: AbortSignal): Promise<TransferStatus> {
    const { initiator } = this.#who;
    const query = { initiator, idempotency_key: checkIdempotencyKey(idempotencyKey) };
    const answer = await this.#read(get("/v1/transfers/lookup", query), signal);
    const status = await this.#verify(answer.id, answer, signal);
    if (status.initiator !== initiator || status.idempotency_key !== idempotencyKey) {
      throw wrongAnswer(`transfer ${status.id} has another initiator or idempotency key`);
    }
    return status;
  }

  /** Waits for a transfer, by default until it is `final`. Check the `state` of the result. */
  async wait(id: string, waiting: TransferWaiting = {}): Promise<TransferStatus> {
    return this.#follow(requestId(id), undefined, transferDeadline(waiting), waiting);
  }

  /** Lists transfers, newest first. Pages are fetched on demand. */
  async *list(filter: TransferFilter = {}): AsyncGenerator<TransferStatus> {
    for await (const answer of paginate<TransferAnswer>(this.#http, "/v1/transfers", filter)) {
      yield await this.#verify(answer?.id, answer);
    }
  }

  /**
   * Stops one of this initiator's transfers, and succeeds if it is then `void` or `failed`. After a `conflict` the
   * coordinator has nothing more signed, but a signed transaction can still be confirmed.
   */
  async cancel(id: string): Promise<TransferStatus> {
    await this.get(id);
    await this.#client.cancel(id).catch((error) => this.#distrustDenial(error, id));
    const status = await this.get(id);
    if (!status.closing_verified) {
      const message = `transfer ${id} is not closed and may still be paid; follow its state`;
      throw new FixError("conflict", message, { request: id });
    }
    return status;
  }

  /**
   * Asks the approvers to allow a new round for an `unknown` transfer, which may already be paid. They
   * approve the request `retry_id` of the result.
   */
  async retry(id: string, note = ""): Promise<TransferStatus> {
    const status = await this.get(id);
    if (status.retry_id) return status;
    const { intent, round, state } = status;
    if (state !== "unknown") {
      const message = `transfer ${id} is ${state}; only a transfer in the state unknown can be retried`;
      throw new FixError("conflict", message, { request: id });
    }
    const conflictKey = (await this.#closing(id)).conflict_key;
    if (!conflictKey) {
      const message = `transfer ${id} cannot be retried: the coordinator names no nonce or coin; ${NOT_PROOF}`;
      throw new FixError("conflict", message, { request: id });
    }
    const rawTx = decoding(() => {
      ensure(Number.isInteger(round) && round >= 0 && round < 256, "its round is invalid");
      ensure(matches(conflictKey, /^[0-9A-Za-z:]{1,2048}$/), "its conflict key is invalid");
      return encodeRetry(hexToBytes(status.signed_intent), round, conflictKey);
    }, wrongAnswer);
    const nowMs = Date.now();
    // Every later attempt needs the retry, so it expires with the transfer.
    const lifetimeMs = intent.expires_ms - nowMs;
    if (lifetimeMs <= 0) {
      throw new FixError("ended", `transfer ${id} has expired and cannot be retried; ${NOT_PROOF}`, { request: id });
    }
    // The time in the key lets a rejected retry be requested again.
    const order = { wallet: intent.wallet, rawTx, idempotencyKey: `retry/${id}/${round}/${nowMs}`, note, lifetimeMs };
    const prepared = await signIntent(order, { chain: intent.chain, keyId: intent.key_id }, this.#who, nowMs);
    return this.#verify(id, await submit(this.#http, "/v1/transfers", prepared));
  }

  /** Returns the balances that relayers last reported. Nobody has verified them. */
  async balances(wallet?: string): Promise<Balance[]> {
    const query = { wallet: wallet === undefined ? undefined : identifier("wallet", wallet) };
    const { items } = await this.#http.call<components["schemas"]["BalanceList"]>(get("/v1/balances", query));
    if (!Array.isArray(items)) throw wrongAnswer("it has no list of balances");
    return items;
  }

  /** Checks a status against its ID. `void` and `failed` need the nodes' commitments for that ID. */
  async #verify(id: string, answer: TransferAnswer, signal?: AbortSignal): Promise<TransferStatus> {
    const status = readTransfer(id, answer);
    if (status.intent.cluster_id !== this.#who.clusterId) throw wrongAnswer(`transfer ${id} is of another cluster`);
    if (answer.state !== "void" && answer.state !== "failed") return status;
    const closing = await this.#closing(id, signal).catch((error) => {
      if (error instanceof QuorateError && !(error instanceof RetryError)) return undefined;
      throw outcomeUnknown(id, error);
    });
    const isProven = status.state !== "unknown" && isClosed(id, closing?.commitments, this.#nodes);
    return isProven ? { ...status, closing_verified: true } : unverified(status);
  }

  /** Fetches a transfer's closing, unverified. */
  async #closing(id: string, signal?: AbortSignal): Promise<TransferClosing> {
    return this.#http.call<TransferClosing>(get(`${pathOf(id)}/closing`), signal);
  }

  /** Rethrows an error. Replaces one that reads as "unpaid", because the coordinator can invent it. */
  #distrustDenial(cause: unknown, request?: string): never {
    if (!(cause instanceof QuorateError && ["denied", "ended"].includes(cause.code))) throw cause;
    const message = `the coordinator refused the call, but the transfer may still be paid: ${cause.message}`;
    throw new RetryError("outcome_unknown", message, { request, cause });
  }

  async #read(call: Call, signal?: AbortSignal, request?: string): Promise<TransferAnswer> {
    return this.#http.call<TransferAnswer>(call, signal).catch((cause) => {
      if (!isNotFound(cause)) this.#distrustDenial(cause, request);
      // A coordinator that lost data does not know transfers that were paid.
      throw new FixError("unknown", `${cause.message}; ${NOT_PROOF}`, { request, cause });
    });
  }

  /** A policy change or a freeze can refuse the repetition of a paid transfer, which must not look unpaid. */
  async #findAfterRefusal(order: TransferOrder, refusal: unknown, signal?: AbortSignal): Promise<TransferStatus> {
    if (isConflict(refusal) || !(refusal instanceof FixError || refusal instanceof AskError)) throw refusal;
    const earlier = await this.getByKey(order.idempotencyKey, signal).catch((error) => {
      if (!(error instanceof FixError)) throw error;
      if (error.code === "unknown") throw refusal;
      const message = `${refusal.message}; the idempotency key cannot be looked up, so an earlier call may have paid`;
      throw new FixError(refusal.code, message, { field: refusal.field, cause: refusal });
    });
    const { statedAmount, recipient, memo } = earlier.payment;
    const isSame =
      earlier.wallet === order.wallet &&
      statedAmount === order.amount &&
      memo === (order.memo ?? "") &&
      isSameAddress(earlier.chain, order.recipient ?? recipient, recipient);
    if (!isSame) throw keyTaken(earlier.id, refusal);
    return earlier;
  }

  async #follow(
    id: string,
    first: TransferStatus | undefined,
    deadline: number,
    { until = "final", signal, onStatus }: TransferWaiting,
  ): Promise<TransferStatus> {
    let revision: string | undefined;
    let idle = 0;
    for (let status = first; ; status = undefined) {
      let trouble: RetryError | undefined;
      try {
        const heldMs = revision ? Math.min(remainingMs(deadline), MAX_POLL_MS) : 0;
        const poll = get(pathOf(id), { wait_ms: heldMs, revision });
        status ??= await this.#verify(id, await this.#http.once(poll, heldMs, signal), signal);
        if (status.revision !== revision) {
          [revision, idle] = [status.revision, 0];
          onStatus?.(status);
        }
        if (hasReached(status, until) || remainingMs(deadline) === 0) return status;
      } catch (error) {
        if (!(error instanceof RetryError) || remainingMs(deadline) === 0) throw outcomeUnknown(id, error);
        trouble = error;
      }
      // Avoid a busy loop if the service fails, or responds immediately with no change.
      const pause = trouble || idle > 0 ? pauseMs(idle, trouble) : 0;
      await sleep(Math.min(pause, remainingMs(deadline)), signal);
      idle++;
    }
  }
}

function pathOf(id: string): string {
  return `/v1/transfers/${requestId(id)}`;
}

/** Validates the options before anything is submitted. */
function transferDeadline(waiting: TransferWaiting): number {
  const goals = PROGRESS.slice(1);
  if (waiting.until !== undefined && !goals.includes(waiting.until)) {
    throw malformed("until", `must be one of ${goals.join(", ")}`);
  }
  return deadlineOf(waiting);
}
