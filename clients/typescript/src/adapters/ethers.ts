// An ethers signer that signs with a Quorate wallet.

import {
  AbstractSigner,
  copyRequest,
  getBytes,
  hexlify,
  type Provider,
  resolveAddress,
  Transaction,
  type TransactionLike,
  type TransactionRequest,
  type TypedDataDomain,
  TypedDataEncoder,
  type TypedDataField,
  toUtf8Bytes,
} from "ethers";
import { ethereum } from "../chains/ethereum.js";
import type { Client } from "../client.js";
import { malformed } from "../errors.js";
import { type AdapterOptions, signContent, walletOn } from "./signer.js";

export type { AdapterOptions };

/** A signer for ethers 6. It cannot sign EIP-7702 authorizations. */
export class QuorateSigner extends AbstractSigner {
  readonly #client: Client;
  readonly #selector: string;
  readonly #options: AdapterOptions;

  constructor(client: Client, selector: string, provider: Provider | null = null, options: AdapterOptions = {}) {
    super(provider);
    this.#client = client;
    this.#selector = selector;
    this.#options = options;
  }

  override connect(provider: Provider | null): QuorateSigner {
    return new QuorateSigner(this.#client, this.#selector, provider, this.#options);
  }

  override async getAddress(): Promise<string> {
    return (await walletOn("ethereum", this.#client, this.#selector)).address;
  }

  override async signTransaction(request: TransactionRequest): Promise<string> {
    const { from, to, ...rest } = copyRequest(request);
    const address = await this.getAddress();
    if (from && (await resolveAddress(from, this)) !== address) {
      throw malformed("from", `must be ${address}, the address of wallet ${this.#selector}`);
    }
    const transaction = Transaction.from({ ...rest, to: to && (await resolveAddress(to, this)) } as TransactionLike);
    return this.#sign(getBytes(transaction.unsignedSerialized));
  }

  override async signMessage(message: string | Uint8Array): Promise<string> {
    return this.#sign(ethereum.message(typeof message === "string" ? toUtf8Bytes(message) : message));
  }

  override async signTypedData(
    domain: TypedDataDomain,
    types: Record<string, TypedDataField[]>,
    value: Record<string, unknown>,
  ): Promise<string> {
    const resolved = await TypedDataEncoder.resolveNames(domain, types, value, async (name) =>
      resolveAddress(name, this),
    );
    return this.#sign(toUtf8Bytes(JSON.stringify(TypedDataEncoder.getPayload(resolved.domain, types, resolved.value))));
  }

  async #sign(raw: Uint8Array): Promise<string> {
    const wallet = await walletOn("ethereum", this.#client, this.#selector);
    return hexlify((await signContent(this.#client, wallet, raw, this.#options)).signedTx);
  }
}
