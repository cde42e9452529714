import type { Chain, EIP1193Provider, Hex, TransactionSerializable, Transport, TypedDataDefinition } from "viem";
import type { KeyOptions } from "../types.js";

/** A dapp's request that needs the user's consent. Later versions may add types; refuse those that you do not know. */
export type ConfirmationRequest =
  | { type: "connect"; chain: Chain }
  /** `transaction` has its gas and fees. It gets its nonce afterwards, unless the dapp has set one. */
  | { type: "transaction"; chain: Chain; transaction: TransactionSerializable }
  /** `text` is the message if that is valid UTF-8. */
  | { type: "message"; chain: Chain; message: Hex; text: string | undefined }
  | { type: "typedData"; chain: Chain; typedData: TypedDataDefinition };

export interface ProviderOptions extends KeyOptions {
  /** The chains to which a dapp can switch. The first is active at the start. */
  chains: readonly Chain[];
  /** The RPC of each chain id. By default, the chain's own URL. */
  transports?: Record<number, Transport> | undefined;
  /**
   * Asks the user, one request at a time. Only `true` consents. The request comes from the dapp, so show it only as
   * text. It must not await a request of this provider that needs consent.
   */
  confirm(request: ConfirmationRequest): boolean | Promise<boolean>;
  /** True if the user has consented to the connection earlier, as before a reload. */
  isConnected?: boolean | undefined;
}

export interface WalletProvider extends EIP1193Provider {
  /** Hides the account from the dapp until the user consents again. */
  disconnect(): void;
}

/** The wallet's entry in a dapp's list of wallets. */
export interface ProviderInfo {
  name: string;
  /** A data URI of a square image, at least 96 pixels wide. */
  icon: string;
  /** Your domain name in reverse order, such as `com.example.wallet`. */
  rdns: string;
}

export type Listener = (value: unknown) => void;
