// A payment is stored before it is signed, and its signature before it is sent. So a retry is always the same
// transaction: the server charges it once, and the chain executes it once.

import { toViemAccount } from "quorate-wallet/viem";
import {
  createTestClient,
  type Hex,
  http,
  isAddress,
  isAddressEqual,
  keccak256,
  type LocalAccount,
  parseEther,
  parseTransaction,
  publicActions,
  serializeTransaction,
  type Transaction,
  TransactionReceiptNotFoundError,
  zeroAddress,
} from "viem";
import { parseAmount } from "./amount.js";
import { UserError } from "./errors.js";
import { request } from "./login.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";

const ANVIL_CHAIN_ID = 31_337;
const LISTED_PAYMENTS = 10;
/** The longest wait for a signature or a receipt. */
const WAIT_MS = 15_000;
const PAID_ELSEWHERE = "Another device paid first. Check your latest payments";

export interface OpenPayment {
  /** The form's texts, as the user typed them. */
  entries: { recipient: string; amount: string };
  unsigned: Hex;
  signed?: Hex;
}

export type ExecutedPayment = Transaction & { isPaid: boolean };

export class Payments {
  readonly open: Saved<OpenPayment>;
  readonly #chain;
  /** By unsigned transaction. A retry takes over a slow signature, so that a slow link can still pay. */
  readonly #signatures = new Map<Hex, Promise<Hex>>();

  private constructor(
    private readonly session: Session,
    readonly account: LocalAccount,
  ) {
    this.open = session.saved("payment");
    // Retries would keep the user waiting for a silent node four times as long.
    const transport = http(session.settings.rpcUrl, { retryCount: 0 });
    this.#chain = createTestClient({ mode: "anvil", transport }).extend(publicActions);
  }

  static async of(session: Session): Promise<Payments> {
    return new Payments(session, await toViemAccount(session.wallet));
  }

  /** Returns the daily limit and its remainder in wei. All of the wallet's devices share it. */
  async limit(): Promise<{ amount: bigint; remaining: bigint }> {
    const url = `${this.session.settings.serverUrl}/v1/limits/${this.session.login.account}`;
    type Limits = { limits: [{ amount: string; remaining: string }] };
    const [limit] = (await request<Limits>(url, undefined, await this.session.authorization())).limits;
    return { amount: BigInt(limit.amount), remaining: BigInt(limit.remaining) };
  }

  /** Returns the number of executed payments, which is the next nonce. */
  count(): Promise<number> {
    return this.#chain.getTransactionCount({ address: this.account.address });
  }

  /** Returns the last of the first `count` payments, newest first. Many public nodes need an indexer for this. */
  latest(count: number): Promise<ExecutedPayment[]> {
    const nonces = Array.from({ length: Math.min(count, LISTED_PAYMENTS) }, (_, index) => count - 1 - index);
    return Promise.all(
      nonces.map(async (nonce) => {
        const transaction = await this.#chain.getTransaction({ sender: this.account.address, nonce });
        const { status } = await this.#chain.getTransactionReceipt({ hash: transaction.hash });
        return { ...transaction, isPaid: status === "success" };
      }),
    );
  }

  balance(): Promise<bigint> {
    return this.#chain.getBalance({ address: this.account.address });
  }

  async addTestCoins(): Promise<void> {
    await this.#chain.setBalance({ address: this.account.address, value: (await this.balance()) + parseEther("5") });
  }

  /** Stores a payment for review, unless another tab has one open. */
  async draft(to: string, amount: string): Promise<void> {
    const { address } = this.account;
    if (!isAddress(to)) throw new UserError("This address is not valid. Copy it again.");
    if (to === zeroAddress) throw new UserError("Funds at this address are lost for ever. Copy the recipient's again.");
    if (isAddressEqual(to, address)) throw new UserError("This is your own address. Enter the recipient's.");
    const value = parseAmount(amount);
    if (value === 0n) throw new UserError("This would pay only a fee. Enter an amount above 0.");

    const [balance, fees] = [await this.balance(), await this.#chain.estimateFeesPerGas()];
    const gas = value < balance ? await this.#chain.estimateGas({ account: address, to, value }) : 1n;
    const cost = value + gas * fees.maxFeePerGas;
    if (cost > balance) throw new UserError("Your balance does not cover this amount and its fee. Send less.");

    // The server enforces the limit, so a failure to read it need not stop the payment.
    const limit = await this.limit().catch(() => undefined);
    if (limit && cost > limit.remaining)
      throw new UserError("This amount and its fee would exceed your daily limit. Send less.");

    await this.open.lock(async (open) => {
      if (open) return;
      const nonce = await this.count();
      const unsigned = serializeTransaction({ chainId: ANVIL_CHAIN_ID, nonce, to, value, gas, ...fees });
      await this.open.set({ entries: { recipient: to, amount }, unsigned });
    });
  }

  /**
   * Returns whether it has dropped the payment. A signed one stays, because it may have been sent. No other can have
   * been: only the device gets a signature.
   */
  cancel(unsigned: Hex): Promise<boolean> {
    return this.open.lock(async (open) => {
      if (open?.unsigned !== unsigned || open.signed) return false;
      await this.open.set(undefined);
      return true;
    });
  }

  /** Gives up before the package does. That is safe, because only `send` can use a late signature. */
  #sign(unsigned: Hex): Promise<Hex> {
    const signature = this.#signatures.get(unsigned) ?? this.account.signTransaction(parseTransaction(unsigned));
    this.#signatures.set(unsigned, signature);
    signature.catch(() => this.#signatures.delete(unsigned));

    const late = new UserError("The server is not answering, so this payment was not sent. Try again.");
    return Promise.race([signature, new Promise<never>((_, reject) => setTimeout(reject, WAIT_MS, late))]);
  }

  /** Sends the payment that the user has reviewed, and describes the result, unless another tab has handled it. */
  send(unsigned: Hex): Promise<{ title: string; hash?: Hex } | undefined> {
    return this.open.lock(async (open) => {
      const transaction = parseTransaction(unsigned);
      if (open?.unsigned !== unsigned) return undefined;
      const isNonceUsed = async (): Promise<boolean> => (await this.count()) > (transaction.nonce ?? 0);
      if (!open.signed && (await isNonceUsed())) return { title: PAID_ELSEWHERE };

      const signed = open.signed ?? (await this.#sign(unsigned));
      await this.open.set({ ...open, signed });
      const hash = keccak256(signed);
      if (!(await isNonceUsed())) {
        await this.#chain.sendRawTransaction({ serializedTransaction: signed });
        await this.#chain.waitForTransactionReceipt({ hash, pollingInterval: 250, timeout: WAIT_MS });
      }
      const receipt = await this.#chain.getTransactionReceipt({ hash }).catch((error) => {
        if (!(error instanceof TransactionReceiptNotFoundError)) throw error;
      });
      if (!receipt) return { title: PAID_ELSEWHERE };
      const isPaid = receipt.status === "success";
      return { title: isPaid ? "Payment sent" : "The network reports a failure. Check with the recipient", hash };
    });
  }

  /** Forgets a payment once the user has seen its result. */
  close(unsigned: Hex): Promise<void> {
    return this.open.update((open) => (open?.unsigned === unsigned ? undefined : open));
  }
}
