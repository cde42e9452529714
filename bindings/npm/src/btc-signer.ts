import { secp256k1 } from "@noble/curves/secp256k1.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { concatBytes } from "@noble/hashes/utils.js";
import { bip32Path, OutScript, p2pkh, p2wpkh, SigHash, type Transaction } from "@scure/btc-signer";
import type { TransactionOutput } from "@scure/btc-signer/psbt.js";
import { RawInput, RawOldTx, RawOutput, VarBytes } from "@scure/btc-signer/script.js";
import { getPrevOut } from "@scure/btc-signer/transaction.js";
import { equalBytes } from "@scure/btc-signer/utils.js";
import { ensure } from "./arguments.js";
import { messageOf, WalletError } from "./error.js";
import type { Item, KeyOptions, SignOptions } from "./types.js";
import type { Wallet } from "./wallet.js";

/** An input of a Bitcoin transaction, with the path of the key that owns it. */
export interface BitcoinInput extends KeyOptions {
  index: number;
}

export interface BitcoinSignOptions extends SignOptions {
  /** The outputs that return to this wallet, each with its path. Otherwise a server can take them for payments. */
  change?: readonly ({ index: number } & KeyOptions)[] | undefined;
}

const OUTPOINT_LENGTH = 36;

function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4);
  new DataView(bytes.buffer).setUint32(0, value, true);
  return bytes;
}

/** Returns the serialised fields from which both kinds of preimage are made. */
function fieldsOf(transaction: Transaction) {
  const { version, inputs, outputs, lockTime } = RawOldTx.decode(transaction.unsignedTx);
  const spent = inputs.map((_, index) => getPrevOut(transaction.getInput(index)));
  return {
    version: u32(version),
    lockTime: u32(lockTime),
    outpoints: inputs.map((it) => RawInput.encode(it).subarray(0, OUTPOINT_LENGTH)),
    sequences: inputs.map((it) => u32(it.sequence)),
    amounts: spent.map((it) => RawOutput.encode(it).subarray(0, 8)),
    scripts: spent.map((it) => VarBytes.encode(it.script)),
    outputs: outputs.map((it) => RawOutput.encode(it)),
  };
}

type Fields = ReturnType<typeof fieldsOf>;

function hashAll(parts: Uint8Array[]): Uint8Array {
  return sha256(concatBytes(...parts));
}

/** BIP 143, for `SIGHASH_ALL`. */
function segwitPreimage(fields: Fields, index: number, publicKey: Uint8Array): Uint8Array {
  return concatBytes(
    fields.version,
    sha256(hashAll(fields.outpoints)),
    sha256(hashAll(fields.sequences)),
    ...fields.outpoints.slice(index, index + 1),
    VarBytes.encode(p2pkh(publicKey).script),
    ...fields.amounts.slice(index, index + 1),
    ...fields.sequences.slice(index, index + 1),
    sha256(hashAll(fields.outputs)),
    fields.lockTime,
    u32(SigHash.ALL),
  );
}

/** BIP 341, for `SIGHASH_DEFAULT` on the key path, without an annex. */
function taprootPreimage(fields: Fields, index: number): Uint8Array {
  const [epoch, spendType] = [0, 0];
  return concatBytes(
    Uint8Array.of(epoch, SigHash.DEFAULT),
    fields.version,
    fields.lockTime,
    ...[fields.outpoints, fields.amounts, fields.scripts, fields.sequences, fields.outputs].map(hashAll),
    Uint8Array.of(spendType),
    u32(index),
  );
}

/** Refuses an input that the signature would not spend. */
async function itemOf(wallet: Wallet, transaction: Transaction, { index, path }: BitcoinInput): Promise<Item> {
  const [fields, input] = [fieldsOf(transaction), transaction.getInput(index)];
  const [{ script }, merkleRoot] = [getPrevOut(input), input.tapMerkleRoot];
  const isTaproot = (await wallet.info())?.keyType === "taproot";
  const key = await (isTaproot ? wallet.taprootOutputKey({ path, merkleRoot }) : wallet.publicKey({ path }));

  const [ownScript, sighash] = isTaproot
    ? [OutScript.encode({ type: "tr", pubkey: key }), SigHash.DEFAULT]
    : [p2wpkh(key).script, SigHash.ALL];
  ensure(equalBytes(script, ownScript), `input ${index} does not belong to this wallet's key; check its path`);
  ensure((input.sighashType ?? sighash) === sighash, `input ${index} has an unsupported sighashType; remove it`);

  return isTaproot
    ? { scheme: "taprootKeyPath", path, merkleRoot, preimage: taprootPreimage(fields, index) }
    : { scheme: "ecdsaDoubleSha256", path, preimage: segwitPreimage(fields, index, key) };
}

type KeyOrigin = Pick<TransactionOutput, "bip32Derivation" | "tapBip32Derivation">;

/** Returns the PSBT field that names the key at a path. Servers derive the key again, so it needs no fingerprint. */
async function keyOrigin(wallet: Wallet, path: string): Promise<KeyOrigin> {
  const [key, der] = [await wallet.publicKey({ path }), { fingerprint: 0, path: bip32Path(path) }];
  return (await wallet.info())?.keyType === "taproot"
    ? { tapBip32Derivation: [[key.slice(-32), { hashes: [], der }]] }
    : { bip32Derivation: [[key, der]] };
}

/** Returns the PSBT with the paths of the wallet's child keys, without which a server cannot recognise them. */
async function contextOf(
  wallet: Wallet,
  transaction: Transaction,
  inputs: readonly BitcoinInput[],
  change: readonly BitcoinInput[],
): Promise<Uint8Array> {
  const psbt = transaction.clone();
  const hasOrigin = (it: KeyOrigin) => it.bip32Derivation ?? it.tapBip32Derivation;
  for (const { index, path = "m" } of inputs) {
    if (path !== "m" && !hasOrigin(psbt.getInput(index))) psbt.updateInput(index, await keyOrigin(wallet, path), true);
  }
  for (const { index, path = "m" } of change) {
    if (!hasOrigin(psbt.getOutput(index))) psbt.updateOutput(index, await keyOrigin(wallet, path), true);
  }
  return psbt.toPSBT();
}

/**
 * Signs 1 to 16 P2WPKH or Taproot key path inputs, all or none, and returns a copy of the transaction with their
 * signatures. Every input needs the output that it spends. Unless `context` is given, the server gets the PSBT, and
 * can verify a P2WPKH input's amount only if that has its whole previous transaction as `nonWitnessUtxo`.
 */
export async function signBitcoinInputs(
  wallet: Wallet,
  transaction: Transaction,
  inputs: readonly BitcoinInput[],
  { idempotencyKey, context, change = [] }: BitcoinSignOptions = {},
): Promise<Transaction> {
  try {
    const signed = transaction.clone();
    const items = await Promise.all(inputs.map((input) => itemOf(wallet, signed, input)));
    context ??= await contextOf(wallet, signed, inputs, change);
    const signatures = await wallet.sign(items, { idempotencyKey, context });

    for (const [position, { index, path }] of inputs.entries()) {
      const { bytes = new Uint8Array(), recoveryId } = signatures[position] ?? {};
      if (recoveryId === undefined) {
        signed.updateInput(index, { tapKeySig: bytes }, true);
      } else {
        const signature = Uint8Array.of(...secp256k1.Signature.fromBytes(bytes).toBytes("der"), SigHash.ALL);
        signed.updateInput(index, { partialSig: [[await wallet.publicKey({ path }), signature]] }, true);
      }
    }
    return signed;
  } catch (error) {
    if (error instanceof WalletError) throw error;
    throw new WalletError("invalidArgument", `invalid transaction (${messageOf(error)}); check its inputs`);
  }
}
