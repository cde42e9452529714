// The client, which submits, awaits, lists and cancels requests.

import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import type { Row } from "./books/page.js";
import { type BooksOptions, ownPaymentIn, type RowBatch, readBooks } from "./books/reader.js";
import { deadlineOf, isConflict, isNotFound, MAX_POLL_MS, paginate, remainingMs, submission, submit } from "./calls.js";
import { identifier, matches, requestId } from "./codec.js";
import {
  FixError,
  malformed,
  NOT_PROOF,
  outcomeUnknown,
  QuorateError,
  RetryError,
  words,
  wrongAnswer,
} from "./errors.js";
import { type Connection, get, Http, pauseMs, post, sleep } from "./http.js";
import { HOUR_MS, type Order, Prepared, signOrder } from "./intent.js";
import { checkPins, notPinned, type Pins } from "./pins.js";
import { ACCOUNT, checkReplacement } from "./replacement.js";
import type { components, paths } from "./schema.js";
import { type Speaker, signStatement } from "./statement.js";
import { type Answer, hasEnded, obstacle, readStatus, type Status, wantsBlockhash } from "./status.js";
import { Transfers } from "./transfers/client.js";
import { isTransfer } from "./transfers/payload.js";
import { type Released, verify } from "./verify.js";
import type { Wallet } from "./wallet.js";
import { WALLETS, Wallets } from "./wallets.js";

/** The fields that identify a payment, regardless of when its intent was signed. */
const PAYMENT = [...ACCOUNT, "raw_tx", "initiator", "idempotency_key"] as const;

export interface Options extends Omit<Connection & Speaker, "clusterId"> {
  /** The result of `loadPins`, or the parsed file. Without pins the client only signs raw requests. */
  pins?: Pins;
  /** Needed only without pins. Every signature covers it, so it is never read from the service. */
  clusterId?: string;
}

export interface Waiting {
  /** Timeout for approvals and delays; two minutes by default. A timeout does not cancel the request. */
  patienceMs?: number;
  /** Aborts the wait immediately, with the signal's reason. */
  signal?: AbortSignal;
  /** Called on each status change. */
  onStatus?: (status: Status) => void;
  /** For a Solana message whose blockhash is all zeros: returns one in base58 once all other conditions are met. */
  recentBlockhash?: () => Promise<string>;
}

/** `limit` is the size of a page. */
export type Filter = Omit<NonNullable<paths["/v1/requests"]["get"]["parameters"]["query"]>, "cursor">;

export type BudgetList = components["schemas"]["BudgetList"];

/** A client for one initiator and one cluster. */
export class Client {
  readonly [WALLETS]: Wallets;
  readonly #options: Connection & Speaker;
  readonly #http: Http;
  readonly #transfers: Transfers | undefined;

  constructor(options: Options) {
    const pins = options.pins === undefined ? undefined : checkPins(options.pins);
    const clusterId = identifier("cluster_id", clusterIdOf(options.clusterId, pins));
    identifier("initiator", options.initiator);
    if (typeof options.key?.sign !== "function")
      throw malformed("key", "must be an InitiatorKey: `await localKey(text)`");
    this.#options = { ...options, clusterId };
    this.#http = new Http(this.#options);
    this[WALLETS] = new Wallets(this.#http, options.initiator, pins);
    this.#transfers = pins && new Transfers(this, this.#http, this.#options, pins);
  }

  /** Payments that a relayer builds, broadcasts and tracks. The other methods sign raw transactions. */
  get transfers(): Transfers {
    if (!this.#transfers) throw notPinned("transfers need pins, with which the client verifies `void` and `failed`");
    return this.#transfers;
  }

  /** Returns a pinned wallet, or for a selector such as `deposits/7` one of its watched deposit addresses. */
  async wallet(selector: string, signal?: AbortSignal): Promise<Wallet> {
    return this[WALLETS].forFunding(selector, signal);
  }

  /**
   * Prepares, submits and waits. The same transaction under the same idempotency key is the same request, also after
   * a restart; another transaction under that key is a `conflict`.
   */
  async sign(order: Order, waiting: Waiting = {}): Promise<Released> {
    const deadline = deadlineOf(waiting);
    const [id, answer] = await this.#submitOrFind(await this.prepare(order, waiting.signal), waiting.signal);
    return this.#follow(id, answer, deadline, waiting);
  }

  /**
   * As `sign`, for a new version of request `id`, such as a fee bump or a cancellation. Nothing is submitted unless
   * `checkReplacement` passes. Each version has its own idempotency key. After any error the replaced version can still
   * be confirmed.
   */
  async replace(id: string, order: Order | Prepared, waiting: Waiting = {}): Promise<Released> {
    const { signal } = waiting;
    const deadline = deadlineOf(waiting);
    const prepared = order instanceof Prepared ? order : await this.prepare(order, signal);
    await this.checkReplacement(prepared, id, signal);
    const [own, answer] = await this.#submitOrFind(prepared, signal);
    return this.#follow(own, answer, deadline, waiting, own === id ? undefined : id);
  }

  /** Throws a `conflict` unless both use the same Ethereum nonce or spend a common Bitcoin output. */
  async checkReplacement(prepared: Prepared, id: string, signal?: AbortSignal): Promise<void> {
    const { intent } = await this.#status(id, signal);
    checkReplacement(id, intent, prepared.intent, await this[WALLETS].forSigning(prepared.intent.wallet, signal));
  }

  /** Builds and signs the intent for a payment request. */
  async prepare(order: Order, signal?: AbortSignal): Promise<Prepared> {
    const wallet = await this[WALLETS].forSigning(order.wallet, signal);
    const lifetimeMs = order.lifetimeMs ?? (await this[WALLETS].defaultLifetimeMs(order.wallet, HOUR_MS, signal));
    return signOrder({ ...order, lifetimeMs }, wallet, this.#options, Date.now());
  }

  /** Submits the intent, and resends the same bytes while the service does not respond. */
  async submit(prepared: Prepared): Promise<Status> {
    return readStatus(prepared.id, await submit(this.#http, "/v1/requests", prepared));
  }

  /** Evaluates the intent as a dry run; reserves nothing. */
  async explain(prepared: Prepared): Promise<Status> {
    return readStatus(prepared.id, await this.#http.call(submission("/v1/requests/explain", prepared)));
  }

  async status(id: string): Promise<Status> {
    return this.#status(id);
  }

  /** Waits until the request has ended, and returns its locally verified signatures. */
  async wait(id: string, waiting: Waiting = {}): Promise<Released> {
    return this.#follow(requestId(id), undefined, deadlineOf(waiting), waiting);
  }

  /** Lists requests, newest first. Pages are fetched on demand. */
  async *requests(filter: Filter = {}): AsyncGenerator<Status> {
    for await (const answer of paginate<Answer>(this.#http, "/v1/requests", filter)) {
      yield readStatus(answer?.id, answer);
    }
  }

  /**
   * Returns what is left of each budget, or of those that apply to a waiting request or transfer. The figures are the
   * coordinator's, and nobody has verified them.
   */
  async budgets(id?: string): Promise<BudgetList> {
    const request = id === undefined ? undefined : requestId(id);
    const list = await this.#http.call<BudgetList>(get("/v1/budgets", { request }));
    if (!Array.isArray(list.items)) throw wrongAnswer("it has no list of budgets");
    return list;
  }

  /**
   * Yields verified rows of the watcher's books after a cursor, until it has caught up. A row can be delivered again,
   * so credit once per `id`. Batches that were yielded before an error stay valid.
   */
  readBooks(options: BooksOptions): AsyncGenerator<RowBatch> {
    return readBooks(this.#http, this.#options.clusterId, options);
  }

  /**
   * Returns the `internal` row of an unverified own payment, as the deposit that it would have been. Call it only for a
   * payment that you made, and credit the row like any other, once per `id`. If its page is lost, the payment can
   * return as a deposit with the same id. The call reads the books from their first row.
   */
  findOwnPayment(watcherKeys: readonly string[], rowId: string): Promise<Row> {
    return ownPaymentIn(this.readBooks({ watcherKeys, acceptOwnPayments: true }), rowId);
  }

  /** Cancels a request. Only its initiator may do so, and only before a node may have signed. */
  async cancel(id: string): Promise<Status> {
    const statement = await signStatement({ kind: "cancel", request: id }, this.#options);
    try {
      return await this.#handIn(id, "cancel", statement);
    } catch (error) {
      // An earlier attempt whose response was lost may have cancelled it.
      const status = isConflict(error) ? await this.status(id) : undefined;
      if (status?.state !== "cancelled") throw error;
      return status;
    }
  }

  /** Submits an approval or a rejection that a person has signed elsewhere. */
  async decide(id: string, signedStatement: Uint8Array): Promise<Status> {
    return this.#handIn(id, "approve", signedStatement);
  }

  /** Makes any other API call, once; a POST if it has a body. The response is not verified. */
  async callUnverified(target: string, body?: object): Promise<unknown> {
    if (!matches(target, /^\/v1(\/(?!\.\.?(\/|\?|$))[\w.:-]+)+(\?[\w.:%&=+*~-]+)?$/)) {
      throw malformed("target", "must be a path below /v1, with its query percent-encoded");
    }
    return this.#http.once(body ? post(target, body) : get(target), 0);
  }

  async #status(id: string, signal?: AbortSignal): Promise<Status> {
    const answer = await this.#http.call<Answer>(get(pathOf(id)), signal).catch((cause) => {
      if (!isNotFound(cause)) throw cause;
      // A coordinator that lost data does not know requests that were signed.
      throw new FixError("unknown", `${cause.message}; ${NOT_PROOF}`, { request: id, cause });
    });
    return readStatus(id, answer);
  }

  /** Submits, or finds the earlier request with this idempotency key and the same transaction. */
  async #submitOrFind(prepared: Prepared, signal?: AbortSignal): Promise<[string, Answer]> {
    try {
      return [prepared.id, await submit(this.#http, "/v1/requests", prepared, signal)];
    } catch (error) {
      if (!isConflict(error) || !error.request) throw error;
      const { request } = error;
      const earlier = await this.#http.call<Answer>(get(pathOf(request)), signal).catch((lost) => {
        // The request was archived. Reporting it as unknown could lead to a second payment.
        throw lost instanceof FixError ? error : outcomeUnknown(request, lost);
      });
      const { intent } = readStatus(request, earlier);
      if (PAYMENT.some((field) => intent[field] !== prepared.intent[field])) throw error;
      return [request, earlier];
    }
  }

  async #handIn(id: string, verb: "approve" | "cancel", statement: Uint8Array, signal?: AbortSignal): Promise<Status> {
    const body: components["schemas"]["SignedStatement"] = { statement: bytesToHex(statement) };
    return readStatus(id, await this.#http.call(post(`${pathOf(id)}/${verb}`, body), signal));
  }

  async #follow(
    id: string,
    first: Answer | undefined,
    deadline: number,
    waiting: Waiting,
    replaced?: string,
  ): Promise<Released> {
    const { signal, onStatus } = waiting;
    const leftMs = () => remainingMs(deadline);
    let { recentBlockhash } = waiting;
    let last: Status | undefined;
    let idle = 0;
    for (let answer = first; ; answer = undefined) {
      let trouble: RetryError | undefined;
      try {
        const isOurTurn = last && recentBlockhash && wantsBlockhash(last);
        const heldMs = last && !hasEnded(last) && !isOurTurn ? Math.min(leftMs(), MAX_POLL_MS) : 0;
        const poll = get(pathOf(id), { wait_ms: heldMs, revision: last?.revision });
        answer ??= await this.#http.once<Answer>(poll, heldMs, signal);
        // The coordinator links versions only while the earlier one is live.
        if (replaced) answer = { ...answer, replaces: answer.replaces ?? replaced };
        const status = readStatus(id, answer);
        if (isTransfer(hexToBytes(status.intent.raw_tx))) {
          throw new FixError("malformed", `request ${id} is a transfer; use transfers.wait`, { field: "id", status });
        }
        if (status.revision !== last?.revision) {
          idle = 0;
          onStatus?.(status);
        }
        last = status;
        if (status.state === "released") return await this.#verify(id, answer, status.intent.wallet, signal);
        if (recentBlockhash && wantsBlockhash(status)) {
          await this.#putBlockhash(id, recentBlockhash, signal);
          recentBlockhash = undefined;
        }
        if (hasEnded(status) || leftMs() === 0) throw obstacle(status);
      } catch (error) {
        if (!(error instanceof RetryError) || leftMs() === 0) throw outcomeUnknown(id, error, last);
        trouble = error;
      }
      // Avoid a busy loop if the service fails, or responds immediately with no change.
      const pause = trouble || idle > 0 ? pauseMs(idle, trouble) : 0;
      await sleep(Math.min(pause, leftMs()), signal);
      idle++;
    }
  }

  async #verify(id: string, answer: Answer, selector: string, signal?: AbortSignal): Promise<Released> {
    const released = verify(id, answer, await this[WALLETS].forSigning(selector, signal));
    return this[WALLETS].isPinned(selector) ? released : { ...released, wallet: undefined };
  }

  async #putBlockhash(id: string, recent: () => Promise<string>, signal?: AbortSignal): Promise<void> {
    const blockhash = await recent().catch((cause) => {
      if (cause instanceof QuorateError) throw cause;
      throw new RetryError("unavailable", `no recent blockhash was to be had: ${words(cause)}`, { cause });
    });
    const statement = await signStatement({ kind: "blockhash", request: id, blockhash }, this.#options);
    await this.#handIn(id, "approve", statement, signal).catch((error) => {
      // The request already has a blockhash and accepts no other.
      if (!isConflict(error)) throw error;
    });
  }
}

function clusterIdOf(given: string | undefined, pins: Pins | undefined): string {
  const clusterId = given ?? pins?.cluster_id;
  if (clusterId === undefined) throw notPinned("the client has neither pins nor a clusterId");
  if (pins && clusterId !== pins.cluster_id) {
    throw notPinned(`the pins are those of cluster ${pins.cluster_id}, not ${clusterId}`);
  }
  return clusterId;
}

function pathOf(id: string): string {
  return `/v1/requests/${requestId(id)}`;
}
