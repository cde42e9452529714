// Between the coordinator's answer and the caller: no signature passes that was not verified here.

import { equalBytes, hexToBytes } from "@noble/curves/utils.js";
import { decoding, ensure, StopError, wrongAnswer } from "./errors.js";
import { type Answer, obstacle, readStatus, type Status } from "./status.js";
import { plan, type Wallet } from "./wallet.js";

/** Signatures that verified on this side, and the transaction that they complete. */
export interface Released {
  /** Ready for its chain. Of a message, the signature as the chain's contracts and programs take it. */
  readonly signedTx: Uint8Array;
  /** One; on Bitcoin one for each input. 64 bytes, and behind those of ECDSA the recovery id. */
  readonly signatures: Uint8Array[];
  /** Under whose key they verified. */
  readonly wallet: Wallet;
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
