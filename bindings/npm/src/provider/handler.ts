import type { Address, Hex, LocalAccount, TransactionSerializable } from "viem";
import { createClient, http, numberToHex } from "viem";
import { prepareTransactionRequest } from "viem/actions";
import { Code, check, nodeErrorOf, ProviderRpcError, reasonOf, signingErrorOf } from "./error.js";
import { checkSigner, parseMessage, parseParams, parseQuantity, parseTransaction, parseTypedData } from "./params.js";
import { TransactionSender } from "./sender.js";
import type { ConfirmationRequest, ProviderOptions } from "./types.js";

const MAX_WAITING = 64;

/** Other methods never reach the RPC, which may have accounts or administrative methods of its own. */
const FORWARDED = [
  "eth_blobBaseFee",
  "eth_blockNumber",
  "eth_call",
  "eth_createAccessList",
  "eth_estimateGas",
  "eth_feeHistory",
  "eth_gasPrice",
  "eth_maxPriorityFeePerGas",
  "eth_newBlockFilter",
  "eth_newFilter",
  "eth_newPendingTransactionFilter",
  "eth_sendRawTransaction",
  "eth_simulateV1",
  "eth_syncing",
  "eth_uninstallFilter",
  "web3_clientVersion",
];
const FORWARDED_PREFIX = "eth_get";
/** viem falls back from these methods to `eth_sendTransaction`, or to its error, only after the code -32601. */
const NOT_FOUND = ["wallet_sendCalls", "wallet_sendTransaction"];

/** Answers a dapp's JSON-RPC requests. Those that need the user's consent run one at a time, in their order. */
export class RequestHandler {
  readonly #senders: TransactionSender[];
  readonly #unreachable = new Set<TransactionSender>();
  #active: TransactionSender;
  #isConnected: boolean;
  #isOnline = false;
  #queue: Promise<unknown> = Promise.resolve();
  #waiting = 0;

  constructor(
    private readonly account: LocalAccount,
    private readonly options: ProviderOptions,
    private readonly emit: (event: string, value: unknown) => void,
  ) {
    this.#senders = options.chains.map((chain) => {
      const transport = options.transports?.[chain.id] ?? http();
      return new TransactionSender(createClient({ chain, transport }), account);
    });
    this.#active = this.#senders[0] as TransactionSender;
    this.#isConnected = options.isConnected === true;

    // The first answer causes the event `connect`, for which the caller must be able to listen first.
    setTimeout(() => this.#forward("eth_chainId", undefined).catch(() => {}));
  }

  async handle(request: unknown): Promise<unknown> {
    const { method, params } = Object(request);
    check(typeof method === "string", Code.invalidRequest, "the request has no method; pass { method, params }");
    switch (method) {
      case "eth_accounts":
        return this.#accounts();
      case "eth_chainId":
        return this.#chainId();
      case "net_version":
        return String(this.#active.client.chain.id);
      case "eth_requestAccounts":
        return this.#isConnected ? this.#accounts() : this.#connect();
      case "wallet_revokePermissions":
        this.setConnected(false);
        return null;
      case "wallet_switchEthereumChain":
        return this.#switchChain(params);
      case "eth_sendTransaction":
        return this.#sendTransaction(params);
      case "personal_sign":
        return this.#signMessage(params);
      case "eth_signTypedData_v4":
        return this.#signTypedData(params);
    }

    if (FORWARDED.includes(method) || method.startsWith(FORWARDED_PREFIX)) return this.#forward(method, params);
    const code = NOT_FOUND.includes(method) ? Code.methodNotFound : Code.unsupportedMethod;
    throw new ProviderRpcError(code, `the method ${method.slice(0, 64)} is not supported by this wallet`);
  }

  setConnected(isConnected: boolean): void {
    if (this.#isConnected === isConnected) return;
    this.#isConnected = isConnected;
    this.emit("accountsChanged", this.#accounts());
  }

  #accounts(): Address[] {
    return this.#isConnected ? [this.account.address] : [];
  }

  #chainId(): Hex {
    return numberToHex(this.#active.client.chain.id);
  }

  #connect(): Promise<Address[]> {
    return this.#inTurn(async () => {
      if (!this.#isConnected) await this.#confirm({ type: "connect", chain: this.#active.client.chain });
      this.setConnected(true);
      return this.#accounts();
    });
  }

  #switchChain(params: unknown): null {
    const id = parseParams(params, ([it]) => parseQuantity("chainId", Object(it).chainId ?? ""));
    const sender = this.#senders.find((it) => BigInt(it.client.chain.id) === id);
    const known = this.#senders.map((it) => it.client.chain.id).join(", ");
    check(sender, Code.unknownChain, `chain ${id} is not configured in this wallet; use one of ${known}`);

    if (sender !== this.#active) {
      this.#active = sender;
      this.emit("chainChanged", this.#chainId());
    }
    return null;
  }

  #sendTransaction(params: unknown): Promise<Hex> {
    this.#checkConnected();
    const [{ account }, sender, requestedAtMs] = [this, this.#active, Date.now()];
    const { chain } = sender.client;
    const request = parseParams(params, ([it]) => parseTransaction(it, account.address, chain.id));

    return this.#inTurn(async () => {
      this.#checkConnected();
      const parameters = ["chainId", "fees", "gas", "type"] as const;
      const prepared = await prepareTransactionRequest(sender.client, { ...request, account, parameters } as never);
      const { account: _account, chain: _chain, ...fields } = prepared as Record<string, unknown>;
      const transaction = { ...fields, nonce: request.nonce } as TransactionSerializable;

      await this.#confirmSignature({ type: "transaction", chain, transaction });
      return sender.send(transaction, requestedAtMs);
    });
  }

  #signMessage(params: unknown): Promise<Hex> {
    this.#checkConnected();
    const { chain } = this.#active.client;
    const { message, text } = parseParams(params, ([value, signer]) => {
      checkSigner(signer, this.account.address);
      return parseMessage(value);
    });

    return this.#inTurn(async () => {
      await this.#confirmSignature({ type: "message", chain, message, text });
      return this.account.signMessage({ message: { raw: message } });
    });
  }

  #signTypedData(params: unknown): Promise<Hex> {
    this.#checkConnected();
    const { chain } = this.#active.client;
    const typedData = parseParams(params, ([signer, value]) => {
      checkSigner(signer, this.account.address);
      return parseTypedData(value, chain.id);
    });

    return this.#inTurn(async () => {
      await this.#confirmSignature({ type: "typedData", chain, typedData });
      return this.account.signTypedData(typedData);
    });
  }

  #checkConnected(): void {
    check(this.#isConnected, Code.unauthorized, "the dapp is not connected; call eth_requestAccounts first");
  }

  async #confirm(request: ConfirmationRequest): Promise<void> {
    check((await this.options.confirm(request)) === true, Code.userRejected, "the user rejected the request");
  }

  /** The connection can end while a request waits for its turn or for the user. */
  async #confirmSignature(request: ConfirmationRequest): Promise<void> {
    this.#checkConnected();
    await this.#confirm(request);
    this.#checkConnected();
  }

  async #inTurn<T>(operation: () => Promise<T>): Promise<T> {
    check(this.#waiting < MAX_WAITING, Code.busy, `${MAX_WAITING} requests are waiting; wait for their results`);
    const result = this.#queue.then(operation);
    this.#queue = result.catch(() => {});
    this.#waiting++;
    try {
      return await result;
    } catch (error) {
      throw signingErrorOf(error);
    } finally {
      this.#waiting--;
    }
  }

  async #forward(method: string, params: unknown): Promise<unknown> {
    const sender = this.#active;
    try {
      // Dapps have their own rules for retries.
      const result = await sender.client.request({ method, params } as never, { retryCount: 0 });
      this.#setReachable(sender, true);
      if (method === "eth_getTransactionReceipt" && result)
        sender.outbox.acknowledge(Object(result).transactionHash).catch(() => {});
      return result;
    } catch (error) {
      const nodeError = nodeErrorOf(error);
      this.#setReachable(sender, nodeError !== undefined);
      const code = this.#unreachable.size < this.#senders.length ? Code.chainDisconnected : Code.disconnected;
      const message = `the RPC of chain ${sender.client.chain.id} did not answer (${reasonOf(error)}); check the network`;
      throw nodeError ?? new ProviderRpcError(code, message);
    }
  }

  #setReachable(sender: TransactionSender, isReachable: boolean): void {
    if (isReachable) this.#unreachable.delete(sender);
    else this.#unreachable.add(sender);

    if (isReachable && !this.#isOnline) {
      this.#isOnline = true;
      this.emit("connect", { chainId: this.#chainId() });
    } else if (this.#isOnline && this.#unreachable.size === this.#senders.length) {
      this.#isOnline = false;
      this.emit("disconnect", new ProviderRpcError(Code.tryAgainLater, "no chain's RPC answers; check the network"));
    }
  }
}
