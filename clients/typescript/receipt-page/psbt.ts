// Extracts the fields that signatures depend on from a version 0 PSBT (BIP 174).
//
// The client's PSBT library validates every field, while the nodes skip the fields and key hints that they do not need.
// A receipt can therefore contain a PSBT that the library rejects.

import { utf8ToBytes } from "@noble/hashes/utils.js";
import { BTCArray, RawInput, RawOutput, RawTx, VarBytes } from "@scure/btc-signer/script.js";
import * as P from "micro-packed";
import type { PsbtInput } from "../src/chains/bitcoin.js";
import type { Tx } from "../src/chains/sighash.js";
import { ensure } from "../src/errors.js";

const GLOBAL_UNSIGNED_TX = 0x00;
const IN_NON_WITNESS_UTXO = 0x00;
const IN_WITNESS_UTXO = 0x01;
const IN_SIGHASH_TYPE = 0x03;
const IN_BIP32_DERIVATION = 0x06;
const IN_TAP_BIP32_DERIVATION = 0x16;

const MAP = P.array(P.NULL, P.struct({ key: VarBytes, value: VarBytes }));
const PSBT = P.struct({
  magic: P.magicBytes(Uint8Array.of(...utf8ToBytes("psbt"), 0xff)),
  global: MAP,
  /** One map for each input, then one for each output. */
  maps: P.array(null, MAP),
});
/** Unlike `RawTx`, the nodes accept a previous transaction without inputs. */
const PREVIOUS_TX = P.struct({
  version: P.I32LE,
  segwitFlag: P.flag(Uint8Array.of(0, 1)),
  inputs: BTCArray(RawInput),
  outputs: BTCArray(RawOutput),
  rest: P.bytes(null),
});

type PsbtMap = P.UnwrapCoder<typeof MAP>;

function valuesOf(map: PsbtMap, type: number): Uint8Array[] {
  return map.filter(({ key }) => key[0] === type).map(({ value }) => value);
}

/** Returns `undefined` for a version 2 PSBT, which has no unsigned transaction. */
export function readPsbt(raw: Uint8Array): { tx: Tx; inputAt(index: number): PsbtInput } | undefined {
  const { global, maps } = PSBT.decode(raw);
  const [unsigned] = valuesOf(global, GLOBAL_UNSIGNED_TX);
  if (!unsigned) return undefined;
  const tx = RawTx.decode(unsigned);
  const inputAt = (index: number) => {
    const [map, input] = [maps[index], tx.inputs[index]];
    ensure(map && input, `the PSBT has no fields for input ${index}`);
    return readInput(map, input.index);
  };
  return { tx, inputAt };
}

function readInput(map: PsbtMap, outputIndex: number): PsbtInput {
  const [previousTx] = valuesOf(map, IN_NON_WITNESS_UTXO);
  const [output] = valuesOf(map, IN_WITNESS_UTXO);
  const [sighash] = valuesOf(map, IN_SIGHASH_TYPE);
  const spentOutput = previousTx
    ? PREVIOUS_TX.decode(previousTx).outputs[outputIndex]
    : output && RawOutput.decode(output);
  ensure(spentOutput, "the PSBT lacks the output that an input spends");
  const origins = [...valuesOf(map, IN_BIP32_DERIVATION), ...valuesOf(map, IN_TAP_BIP32_DERIVATION)];
  return { spentOutput, sighash: sighash && P.U32LE.decode(sighash), paths: origins.map(lastSteps) };
}

/** Returns up to two final steps of a key origin. They are only hints: the derived key must match the spent output. */
function lastSteps(origin: Uint8Array): number[] {
  const count = Math.min(2, Math.floor(origin.length / 4));
  return P.array(count, P.U32LE).decode(origin.subarray(origin.length - 4 * count));
}
