import { randomBytes } from "node:crypto";
import { RawTx, Transaction } from "@scure/btc-signer";

/** Returns a signed SegWit transaction whose output 1 pays the script. */
export function funding(script: Uint8Array, amount: bigint): Transaction {
  const inputs = [{ txid: new Uint8Array(randomBytes(32)), index: 0, finalScriptSig: new Uint8Array(), sequence: 0 }];
  const outputs = [amount + 1n, amount].map((amount) => ({ script, amount }));
  const witnesses = [[new Uint8Array(randomBytes(64))]];
  return Transaction.fromRaw(RawTx.encode({ version: 2, segwitFlag: true, inputs, outputs, witnesses, lockTime: 0 }));
}
