import type {
  Address,
  MessagePartialSigner,
  ReadonlyUint8Array,
  SignatureBytes,
  SignatureDictionary,
  TransactionPartialSigner,
} from "@solana/kit";
import type { KeyOptions } from "./types.js";
import type { Wallet } from "./wallet.js";

/**
 * Returns a signer for an Ed25519 wallet. Signing a transaction again gives it another id, so store the signed
 * transaction before you send it, and send that one again after an error.
 */
export async function toSolanaSigner(
  wallet: Wallet,
  { path }: KeyOptions = {},
): Promise<MessagePartialSigner & TransactionPartialSigner> {
  const address = (await wallet.address("solana", { path })) as Address;

  // One at a time, so that a retry is not charged again however the caller groups the messages.
  async function sign(messages: ReadonlyUint8Array[], abortSignal?: AbortSignal): Promise<SignatureDictionary[]> {
    const signatures: SignatureDictionary[] = [];
    for (const message of messages) {
      abortSignal?.throwIfAborted();
      const [{ bytes }] = await wallet.sign([{ scheme: "ed25519", path, preimage: new Uint8Array(message) }]);
      signatures.push({ [address]: bytes as SignatureBytes });
    }
    return signatures;
  }

  return {
    address,
    signMessages: (messages, config) =>
      sign(
        messages.map((it) => it.content),
        config?.abortSignal,
      ),
    signTransactions: (transactions, config) =>
      sign(
        transactions.map((it) => it.messageBytes),
        config?.abortSignal,
      ),
  };
}
