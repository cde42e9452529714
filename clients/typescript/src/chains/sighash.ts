// Signature hashes of Bitcoin inputs that sign the whole transaction.
//
// The library's own functions hash all inputs again for each of them, which blocks the event loop for many seconds
// when a thousand coins are consolidated.

import { schnorr } from "@noble/curves/secp256k1.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { concatBytes } from "@noble/hashes/utils.js";
import { p2pkh, type RawTx, SigHash } from "@scure/btc-signer";
import { RawOutput, VarBytes } from "@scure/btc-signer/script.js";
import { sha256x2 } from "@scure/btc-signer/utils.js";
import { I32LE, U32LE, U64LE } from "micro-packed";

export type Tx = ReturnType<typeof RawTx.decode>;
export type TxInput = Tx["inputs"][number];

/** An input, the output that it spends, and the wallet's key for that output. */
export interface Spend extends TxInput {
  script: Uint8Array;
  amount: bigint;
  publicKey: Uint8Array;
  /** `DEFAULT` or `ALL`. */
  sighash: number;
}

const EPOCH = 0;
const KEY_PATH_WITHOUT_ANNEX = 0;

export function digests(tx: Tx, spends: Spend[]) {
  const ofAll = <T>(items: T[], encode: (item: T) => Uint8Array) =>
    items.reduce((hash, item) => hash.update(encode(item)), sha256.create()).digest();
  const [version, lockTime] = [I32LE.encode(tx.version), U32LE.encode(tx.lockTime)];
  const outpoints = ofAll(spends, outpoint);
  const amounts = ofAll(spends, ({ amount }) => U64LE.encode(amount));
  const scripts = ofAll(spends, ({ script }) => VarBytes.encode(script));
  const sequences = ofAll(spends, ({ sequence }) => U32LE.encode(sequence));
  const outputs = ofAll(tx.outputs, RawOutput.encode);
  return {
    bip143: (spend: Spend): Uint8Array =>
      sha256x2(
        version,
        sha256(outpoints),
        sha256(sequences),
        outpoint(spend),
        VarBytes.encode(p2pkh(spend.publicKey).script),
        U64LE.encode(spend.amount),
        U32LE.encode(spend.sequence),
        sha256(outputs),
        lockTime,
        U32LE.encode(SigHash.ALL),
      ),
    bip341: (spend: Spend, position: number): Uint8Array =>
      schnorr.utils.taggedHash(
        "TapSighash",
        Uint8Array.of(EPOCH, spend.sighash),
        version,
        lockTime,
        outpoints,
        amounts,
        scripts,
        sequences,
        outputs,
        Uint8Array.of(KEY_PATH_WITHOUT_ANNEX),
        U32LE.encode(position),
      ),
  };
}

function outpoint({ txid, index }: TxInput): Uint8Array {
  return concatBytes(txid.toReversed(), U32LE.encode(index));
}
