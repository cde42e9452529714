// Verifies the wallet's signatures and the signed transaction with the client's chain code.

import { equalBytes } from "@noble/curves/utils.js";
import * as bitcoin from "../src/chains/bitcoin.js";
import type { Assemble, WalletKey } from "../src/chains/chain.js";
import * as ethereum from "../src/chains/ethereum.js";
import { opaque } from "../src/chains/opaque.js";
import { lateBlockhash, solana } from "../src/chains/solana.js";
import { tron } from "../src/chains/tron.js";
import { startsWith } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { readPsbt } from "./psbt.js";

export interface SignedPayload {
  raw: Uint8Array;
  signatures: Uint8Array[];
  signedTx: Uint8Array;
  /** The late blockhashes that the initiator has signed. */
  blockhashes: string[];
}

/** Returns the name of the payload's format if only the CLI can verify it, and `undefined` if it is verified. */
export function verifyTransaction(key: WalletKey, payload: SignedPayload): string | undefined {
  const { raw, signatures, signedTx, blockhashes } = payload;
  const verify = (assemble: Assemble): undefined => {
    ensure(equalBytes(assemble(signatures, signedTx), signedTx), "the signed transaction does not match");
  };
  switch (key.chain.split(":")[0]) {
    case "bitcoin": {
      if (startsWith(raw, bitcoin.MESSAGE))
        return verify(bitcoin.planMessage(key, raw.subarray(bitcoin.MESSAGE.length)));
      const psbt = readPsbt(raw);
      return verify(bitcoin.planTransaction(key, psbt.tx, psbt.inputAt));
    }
    case "ethereum":
      return ethereum.isTypedData(raw) ? "typed data (EIP-712)" : verify(ethereum.planTransactionOrText(key, raw));
    case "opaque":
      return verify(opaque.plan(key, raw));
    case "solana": {
      // The client accepts any late blockhash.
      const blockhash = lateBlockhash(raw, signedTx);
      ensure(blockhash === undefined || blockhashes.includes(blockhash), "the initiator did not sign the blockhash");
      return verify(solana.plan(key, raw));
    }
    case "tron":
      return verify(tron.plan(key, raw));
    default:
      throw new Error("this page does not support the wallet's chain; use the CLI");
  }
}
