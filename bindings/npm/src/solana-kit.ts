import { base58 } from "@scure/base";
import type {
  Address,
  MessagePartialSigner,
  ReadonlyUint8Array,
  SignatureBytes,
  SignatureDictionary,
  TransactionPartialSigner,
} from "@solana/kit";
import { WalletError } from "./error.js";
import type { KeyOptions } from "./types.js";
import type { Wallet } from "./wallet.js";

const VERSION_BIT = 0x80;
/** Off-chain messages start with this byte, so no transaction version can have it. */
const OFFCHAIN_PREFIX = 0xff;
const HEADER_LENGTH = 3;
const BLOCKHASH_LENGTH = 32;

/**
 * Returns a signer for an Ed25519 wallet. Signing a transaction again gives it another id, so store the signed
 * transaction before you send it, and send that one again after an error. `signMessages` refuses a message whose
 * signature could authorise a transaction.
 */
export async function toSolanaSigner(
  wallet: Wallet,
  { path }: KeyOptions = {},
): Promise<MessagePartialSigner & TransactionPartialSigner> {
  const address = (await wallet.address("solana", { path })) as Address;
  const publicKey = base58.decode(address);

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
    async signMessages(messages, config) {
      // The copies cannot change between the check and the signature.
      const contents = messages.map(({ content }) => new Uint8Array(content));
      if (contents.some((content) => couldBeTransaction(content, publicKey))) {
        const message = "the message could be a transaction; use signTransactions, or sign an off-chain message";
        throw new WalletError("invalidArgument", message);
      }
      return sign(contents, config?.abortSignal);
    },
    signTransactions: (transactions, config) =>
      sign(
        transactions.map((it) => it.messageBytes),
        config?.abortSignal,
      ),
  };
}

/** Returns whether `bytes` could be the message of a transaction, of any version and size, that `key` signs. */
function couldBeTransaction(bytes: Uint8Array, key: Uint8Array): boolean {
  const hasKeyAt = (offset: number) => key.every((byte, index) => bytes[offset + index] === byte);
  const [first = 0] = bytes;
  if (first === OFFCHAIN_PREFIX) return false;
  // A version's format may not be defined yet, but a transaction lists the keys of its signers.
  if (first >= VERSION_BIT) return bytes.some((_, offset) => hasKeyAt(offset + 1));

  // A legacy message has a header, a compact-u16 count, the accounts and a blockhash. The signers come first.
  let offset = HEADER_LENGTH;
  let accountCount = 0;
  for (const shift of [0, 7, 14]) {
    const byte = bytes[offset++] ?? 0;
    accountCount |= (byte & 0x7f) << shift;
    if (byte < 0x80) break;
  }
  if (first > accountCount || bytes.length <= offset + accountCount * key.length + BLOCKHASH_LENGTH) return false;

  const signerOffsets = Array.from({ length: first }, (_, index) => offset + index * key.length);
  return signerOffsets.some(hasKeyAt);
}
