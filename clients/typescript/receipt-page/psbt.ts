// Extracts the fields that signatures depend on from a PSBT of version 0 (BIP 174) or 2 (BIP 370).
//
// The client's PSBT library validates every field, while the nodes skip the fields and key hints that they do not need.
// A receipt can therefore contain a PSBT that the library rejects.

import { utf8ToBytes } from "@noble/hashes/utils.js";
import { BTCArray, CompactSizeLen, RawInput, RawOutput, RawTx, VarBytes } from "@scure/btc-signer/script.js";
import * as P from "micro-packed";
import type { PsbtInput } from "../src/chains/bitcoin.js";
import type { Tx } from "../src/chains/sighash.js";
import { ensure } from "../src/errors.js";

const GLOBAL_UNSIGNED_TX = 0x00;
const GLOBAL_TX_VERSION = 0x02;
const GLOBAL_FALLBACK_LOCKTIME = 0x03;
const GLOBAL_INPUT_COUNT = 0x04;
const GLOBAL_OUTPUT_COUNT = 0x05;
const IN_NON_WITNESS_UTXO = 0x00;
const IN_WITNESS_UTXO = 0x01;
const IN_SIGHASH_TYPE = 0x03;
const IN_BIP32_DERIVATION = 0x06;
const IN_PREVIOUS_TXID = 0x0e;
const IN_OUTPUT_INDEX = 0x0f;
const IN_SEQUENCE = 0x10;
const IN_REQUIRED_TIME_LOCKTIME = 0x11;
const IN_REQUIRED_HEIGHT_LOCKTIME = 0x12;
const IN_TAP_BIP32_DERIVATION = 0x16;
const OUT_AMOUNT = 0x03;
const OUT_SCRIPT = 0x04;

const FINAL_SEQUENCE = 0xffffffff;
/** A transaction id is stored in the reverse of its usual order. */
const TXID = P.bytes(32, true);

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

function optional<T>(map: PsbtMap, type: number, coder: P.CoderType<T>): T | undefined {
  const [value] = valuesOf(map, type);
  return value && coder.decode(value);
}

function required<T>(map: PsbtMap, type: number, coder: P.CoderType<T>): T {
  const value = optional(map, type, coder);
  ensure(value !== undefined, `the PSBT lacks a field of type ${type}`);
  return value;
}

export function readPsbt(raw: Uint8Array): { tx: Tx; inputAt(index: number): PsbtInput } {
  const { global, maps } = PSBT.decode(raw);
  const tx = optional(global, GLOBAL_UNSIGNED_TX, RawTx) ?? readVersion2(global, maps);
  const inputAt = (index: number) => {
    const [map, input] = [maps[index], tx.inputs[index]];
    ensure(map && input, `the PSBT has no fields for input ${index}`);
    return readInput(map, input.index);
  };
  return { tx, inputAt };
}

/** Builds the unsigned transaction, which version 2 spreads over the maps. */
function readVersion2(global: PsbtMap, maps: PsbtMap[]): Tx {
  const inputCount = required(global, GLOBAL_INPUT_COUNT, CompactSizeLen);
  const outputCount = required(global, GLOBAL_OUTPUT_COUNT, CompactSizeLen);
  ensure(maps.length === inputCount + outputCount, "the PSBT does not have one map for each input and output");
  const inputs = maps.slice(0, inputCount);

  return {
    version: required(global, GLOBAL_TX_VERSION, P.I32LE),
    segwitFlag: false,
    inputs: inputs.map((map) => ({
      txid: required(map, IN_PREVIOUS_TXID, TXID),
      index: required(map, IN_OUTPUT_INDEX, P.U32LE),
      finalScriptSig: new Uint8Array(),
      sequence: optional(map, IN_SEQUENCE, P.U32LE) ?? FINAL_SEQUENCE,
    })),
    outputs: maps.slice(inputCount).map((map) => ({
      amount: required(map, OUT_AMOUNT, P.U64LE),
      script: required(map, OUT_SCRIPT, P.bytes(null)),
    })),
    witnesses: undefined,
    lockTime: requiredLockTime(inputs) ?? optional(global, GLOBAL_FALLBACK_LOCKTIME, P.U32LE) ?? 0,
  };
}

/** Returns the highest lock time of a type that all inputs with a requirement accept, preferring heights. */
function requiredLockTime(inputs: PsbtMap[]): number | undefined {
  const types = [IN_REQUIRED_HEIGHT_LOCKTIME, IN_REQUIRED_TIME_LOCKTIME];
  const has = (map: PsbtMap, type: number) => valuesOf(map, type).length > 0;
  const constrained = inputs.filter((map) => types.some((type) => has(map, type)));
  if (constrained.length === 0) return undefined;

  const common = types.find((type) => constrained.every((map) => has(map, type)));
  ensure(common !== undefined, "one input asks for a lock time by height, another by time");
  return constrained.reduce((latest, map) => Math.max(latest, required(map, common, P.U32LE)), 0);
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
