// Verifies every signature from the coordinator before it is returned to the caller.

import { equalBytes, hexToBytes } from "@noble/curves/utils.js";
import { decoding, ensure, StopError, wrongAnswer } from "./errors.js";
import { type Answer, obstacle, readStatus, type Status } from "./status.js";
import { plan, type Wallet } from "./wallet.js";

/** Locally verified signatures, and the signed transaction. */
export interface Released {
  /** Ready to broadcast. For a message, the signature in the format that the chain's programs accept. */
  readonly signedTx: Uint8Array;
  /** One signature, or one per input on Bitcoin. Each has 64 bytes, plus a recovery id for ECDSA. */
  readonly signatures: Uint8Array[];
  /** The wallet under whose key they were verified; undefined if it has no pin. */
  readonly wallet: Wallet | undefined;
  readonly status: Status;
}

export function verify(id: string, answer: Answer, wallet: Wallet): Released {
  const status = readStatus(id, answer);
  if (status.state !== "released") throw obstacle(status);
  const { intent } = status;
  if (intent.wallet !== wallet.id || intent.key_id !== wallet.keyId || intent.chain !== wallet.chain) {
    throw wrongAnswer(`wallet ${wallet.id} does not have the intent's key ${intent.key_id} on ${intent.chain}`);
  }
  return decoding(
    () => {
      const signatures = answer.signatures.map((signature) => hexToBytes(signature));
      const claimed = hexToBytes(answer.signed_tx ?? "");
      const signedTx = plan(wallet, hexToBytes(intent.raw_tx))(signatures, claimed);
      ensure(equalBytes(signedTx, claimed), "the signed transaction is another one");
      return { signedTx, signatures, wallet, status };
    },
    (why) =>
      new StopError("bad_signature", `this is not what was submitted, signed by wallet ${wallet.id}: ${why}`, {
        status,
      }),
  );
}
