import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { equalBytes } from "@noble/curves/utils.js";
import { bytesToHex, concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { HARDENED_OFFSET, HDKey } from "@scure/bip32";
import { NETWORK, p2tr, p2wpkh, RawTx, RawWitness, Script, SigHash, Transaction } from "@scure/btc-signer";
import { VarBytes } from "@scure/btc-signer/script.js";
import { getPrevOut } from "@scure/btc-signer/transaction.js";
import { sha256x2 } from "@scure/btc-signer/utils.js";
import * as P from "micro-packed";
import { startsWith } from "../codec.js";
import { ensure } from "../errors.js";
import { checkEcdsa, INVALID, only } from "../signatures.js";
import type { Assemble, Chain, WalletKey } from "./chain.js";
import { digests, type Spend, type Tx, type TxInput } from "./sighash.js";

const MESSAGE_TAG = "BIP0322-signed-message";
export const MESSAGE = utf8ToBytes(MESSAGE_TAG);
const PREFIXES: Record<string, string> = {
  "bitcoin:mainnet": "bc",
  "bitcoin:regtest": "bcrt",
  "bitcoin:signet": "tb",
  "bitcoin:testnet": "tb",
  "bitcoin:testnet4": "tb",
};
/** Pay to anchor (P2A): anybody can spend it, without a signature. */
const ANCHOR = Uint8Array.of(0x51, 0x02, 0x4e, 0x73);
/** The names of output scripts, by their first two bytes. */
const SCRIPT_TYPES: Record<string, string> = {
  "0014": "P2WPKH",
  "0020": "P2WSH (multisig or another script)",
  "5120": "P2TR",
  "76a9": "P2PKH (legacy)",
  a914: "P2SH (nested SegWit or multisig)",
};
/** The nodes decide which outputs and versions may be signed. */
const LENIENT = { allowUnknownOutputs: true, allowUnknownVersion: true, disableScriptCheck: true };
const PSBT = P.struct({
  magic: P.magicBytes(Uint8Array.of(...utf8ToBytes("psbt"), 0xff)),
  global: P.array(P.NULL, P.struct({ key: VarBytes, value: VarBytes })),
  rest: P.bytes(null),
});
const GLOBAL_XPUB = 0x01;

/** The PSBT fields that determine how an input is signed. */
export interface PsbtInput {
  spentOutput: { script: Uint8Array; amount: bigint };
  sighash: number | undefined;
  /** Derivation paths that may lead to the input's key. */
  paths: number[][];
}

export const bitcoin: Chain = {
  address: (key) => payment(key, key.publicKey).address,

  message: (text) => concatBytes(MESSAGE, text),

  conflictKeys(raw) {
    if (startsWith(raw, MESSAGE)) return [];
    const psbt = readPsbt(raw);
    const { inputs } = RawTx.decode(psbt.unsignedTx);
    const signed = inputs.filter((_, index) => !isAnchor(readInput(psbt, index).spentOutput));
    return signed.map(({ txid, index }) => `output ${index} of ${bytesToHex(txid)}`);
  },

  plan(key, raw) {
    if (startsWith(raw, MESSAGE)) return planMessage(key, raw.subarray(MESSAGE.length));
    const psbt = readPsbt(raw);
    ensure(psbt.inputsLength > 0, "it has no inputs");
    return planTransaction(key, RawTx.decode(psbt.unsignedTx), (index) => readInput(psbt, index));
  },
};

/** Finds the wallet's key for each input of an unsigned transaction. */
export function planTransaction(key: WalletKey, tx: Tx, inputAt: (index: number) => PsbtInput): Assemble {
  const spends = tx.inputs.map((input, index) => spendOf(key, input, inputAt(index), index));
  ensure(!spends.every(isAnchor), "it spends no coin of the wallet");
  return (signatures) => RawTx.encode({ ...tx, segwitFlag: true, witnesses: witnesses(key, tx, spends, signatures) });
}

/** Estimates how many inputs of a PSBT fit in `limit` bytes, as the end of a sentence. Empty for other bytes. */
export function splitAdvice(raw: Uint8Array, limit: number): string {
  try {
    const inputs = readPsbt(raw).inputsLength;
    return `; split the PSBT: about ${Math.floor((inputs * limit) / raw.length)} of its ${inputs} inputs fit`;
  } catch {
    return "";
  }
}

function isAnchor({ script }: { script: Uint8Array }): boolean {
  return equalBytes(script, ANCHOR);
}

function readPsbt(raw: Uint8Array): Transaction {
  return Transaction.fromPSBT(withoutExtendedKeys(raw), LENIENT);
}

function readInput(psbt: Transaction, index: number): PsbtInput {
  const input = psbt.getInput(index);
  const paths = [
    ...(input.bip32Derivation ?? []).map(([, origin]) => origin.path),
    ...(input.tapBip32Derivation ?? []).map(([, origin]) => origin.der.path),
  ];
  return { spentOutput: getPrevOut(input), sighash: input.sighashType, paths };
}

/** Drops global xpubs: they do not affect signing, and the library refuses BDK's for keys of unknown origin. */
function withoutExtendedKeys(raw: Uint8Array): Uint8Array {
  const psbt = PSBT.decode(raw);
  return PSBT.encode({ ...psbt, global: psbt.global.filter(({ key }) => key[0] !== GLOBAL_XPUB) });
}

function payment({ chain, scheme }: WalletKey, publicKey: Uint8Array): { script: Uint8Array; address: string } {
  const bech32 = PREFIXES[chain];
  ensure(bech32, `${chain} is not known to this version of the library`);
  ensure(scheme === "bip340" || scheme === "ecdsa", "Bitcoin takes BIP 340 and ECDSA keys");
  const network = { ...NETWORK, bech32 };
  return scheme === "bip340" ? p2tr(publicKey.subarray(1), undefined, network) : p2wpkh(publicKey, network);
}

function spendOf(key: WalletKey, input: TxInput, psbtInput: PsbtInput, index: number): Spend {
  const { spentOutput, sighash = SigHash.DEFAULT, paths } = psbtInput;
  const { script, amount } = spentOutput;
  ensure(sighash === SigHash.DEFAULT || sighash === SigHash.ALL, `input ${index} does not sign the whole transaction`);
  if (isAnchor(spentOutput)) return { ...input, script, amount, publicKey: new Uint8Array(), sighash };
  // A path may start at any ancestor, and ends at most two unhardened steps below the wallet.
  for (const steps of [...paths.flatMap((path) => [path.slice(-2), path.slice(-1)]), []]) {
    if (steps.some((step) => step >= HARDENED_OFFSET)) continue;
    const own = new HDKey({ publicKey: key.publicKey, chainCode: key.chainCode });
    const { publicKey } = steps.reduce((parent, step) => parent.deriveChild(step), own);
    if (publicKey && equalBytes(payment(key, publicKey).script, script)) {
      return { ...input, script, amount, publicKey, sighash };
    }
  }
  const found = SCRIPT_TYPES[bytesToHex(script.subarray(0, 2))] ?? "a bare script";
  const supported = key.scheme === "bip340" ? "P2TR" : "P2WPKH";
  ensure(found === supported, `input ${index} is ${found}, which is not supported: the wallet spends ${supported}`);
  throw new Error(`input ${index} is not the wallet's: payjoin, multisig and script trees are not supported`);
}

/** Verifies each input's signature and returns its witness. */
function witnesses(key: WalletKey, tx: Tx, spends: Spend[], signatures: Uint8Array[]): Uint8Array[][] {
  const signedInputs = spends.filter((spend) => !isAnchor(spend)).length;
  ensure(signatures.length <= signedInputs, "there are more signatures than inputs");
  const remaining = signatures.values();
  const { bip143, bip341 } = digests(tx, spends);
  return spends.map((spend, index) => {
    if (isAnchor(spend)) return [];
    const { script, publicKey, sighash } = spend;
    const signature = remaining.next().value;
    ensure(signature, `input ${index} has no signature`);
    if (key.scheme === "bip340") {
      const outputKey = script.subarray(2);
      ensure(schnorr.verify(signature, bip341(spend, index), outputKey), INVALID);
      return [sighash === SigHash.DEFAULT ? signature : Uint8Array.of(...signature, sighash)];
    }
    checkEcdsa(publicKey, bip143(spend), signature);
    const der = secp256k1.Signature.fromBytes(signature.subarray(0, 64)).toBytes("der");
    return [Uint8Array.of(...der, SigHash.ALL), publicKey];
  });
}

/** BIP 322: the key signs as if it spent an output that commits to the text. */
export function planMessage(key: WalletKey, text: Uint8Array): Assemble {
  const virtual = (txid: Uint8Array, index: number, finalScriptSig: Uint8Array, script: Uint8Array): Tx => ({
    version: 0,
    segwitFlag: false,
    inputs: [{ txid, index, finalScriptSig, sequence: 0 }],
    outputs: [{ amount: 0n, script }],
    witnesses: undefined,
    lockTime: 0,
  });
  const { script } = payment(key, key.publicKey);
  const commitment = Script.encode([0, schnorr.utils.taggedHash(MESSAGE_TAG, text)]);
  const toSpend = RawTx.encode(virtual(new Uint8Array(32), 0xffffffff, commitment, script));
  const toSign = virtual(sha256x2(toSpend).reverse(), 0, new Uint8Array(), Script.encode(["RETURN"]));
  const spent = { script, amount: 0n, publicKey: key.publicKey, sighash: SigHash.DEFAULT };
  const spends = toSign.inputs.map((input) => ({ ...input, ...spent }));
  return (signatures) => RawWitness.encode(only(witnesses(key, toSign, spends, signatures)));
}
