
// Bitcoin: PSBTs of version 0 (BIP 174) and texts (BIP 322), signed for P2WPKH (BIP 143) or a taproot key path (BIP 341).

const BIP322 = "BIP0322-signed-message";
const [UNSIGNED_TX, PREVIOUS_TX, SPENT_OUTPUT, SIGHASH_TYPE, DERIVATION, TAP_DERIVATION] = [0x00, 0x00, 0x01, 0x03, 0x06, 0x16];
const [SIGHASH_DEFAULT, SIGHASH_ALL] = [0, 1];

function compact(count) {
  if (count < 0xfd) return [count];
  return count <= 0xffff ? concat([0xfd], littleEndian(count, 2)) : concat([0xfe], littleEndian(count, 4));
}
const counted = (bytes) => concat(compact(bytes.length), bytes);
const listed = (items) => concat(compact(items.length), join(items));
const outputBytes = ({ amount, script }) => concat(amount, counted(script));

function readCompact(reader) {
  const first = reader.number(1);
  return first < 0xfd ? first : reader.littleEndian(2 ** (first - 0xfc));
}
const readCounted = (reader) => reader.take(readCompact(reader));
const readOutput = (reader) => ({ amount: reader.take(8), script: readCounted(reader) });

function readList(reader, item) {
  const items = [];
  for (let left = readCompact(reader); left > 0; left--) items.push(item(reader));
  return items;
}

/** Parses a transaction, skipping witnesses. */
function readTransaction(bytes) {
  const reader = new Reader(bytes);
  const version = reader.take(4);
  if (bytes[4] === 0 && bytes[5] === 1) reader.take(2);
  const inputs = readList(reader, () => ({ outpoint: reader.take(36), script: readCounted(reader), sequence: reader.take(4) }));
  return { version, inputs, outputs: readList(reader, readOutput), lockTime: bytes.slice(-4) };
}

function transactionBytes({ version, inputs, outputs, lockTime }, witnesses) {
  const spent = inputs.map(({ outpoint, script, sequence }) => concat(outpoint, counted(script), sequence));
  return concat(version, witnesses ? [0, 1] : [], listed(spent), listed(outputs.map(outputBytes)), join(witnesses ?? []), lockTime);
}

/** Reads one PSBT map, for look-up by key type. */
function readMap(reader) {
  const pairs = [];
  for (let key = readCounted(reader); key.length > 0; key = readCounted(reader)) pairs.push([key[0], readCounted(reader)]);
  return (wanted) => pairs.filter(([type]) => type === wanted).map(([, value]) => value);
}

/** The output that pays a key. */
async function scriptOf({ scheme, key }) {
  if (scheme === "ecdsa") return concat([0x00, 20], await hash160(key));
  const internal = key.subarray(1);
  const output = tweak(secp256k1, concat([2], internal), number(await tagged("TapTweak", [internal])));
  return concat([0x51, 32], output.subarray(1));
}

/** The output that an input spends, and its key: the wallet's own, or a child at most two levels below it, taken from the end of a listed path. */
async function spendOf(wallet, { outpoint }, values) {
  const [[previous], [spent], [type]] = [values(PREVIOUS_TX), values(SPENT_OUTPUT), values(SIGHASH_TYPE)];
  const output = previous ? readTransaction(previous).outputs[new Reader(outpoint.slice(32)).littleEndian(4)] : readOutput(new Reader(spent));
  const sighash = type ? new Reader(type).littleEndian(4) : SIGHASH_DEFAULT;
  ensure(sighash <= SIGHASH_ALL, "an input does not sign all of the transaction");
  const ends = [...values(DERIVATION), ...values(TAP_DERIVATION)].flatMap((origin) => {
    const last = new Reader(origin.slice(-8));
    const steps = Array.from({ length: last.bytes.length >> 2 }, () => last.littleEndian(4));
    return [steps, steps.slice(-1)];
  });
  for (const path of [[], ...ends]) {
    const owner = await derive(wallet, path);
    if (equal(await scriptOf(owner), output.script)) return { ...output, key: owner.key, sighash };
  }
  throw new Error("an input is not the wallet's");
}

function derOf(signature) {
  const integers = [signature.subarray(0, 32), signature.subarray(32, 64)].map(withoutZeros);
  return concat([0x30], counted(join(integers.map((bytes) => concat([2], counted(concat(bytes[0] > 0x7f ? [0] : [], bytes)))))));
}

/** The witness of each input, if its signature verifies. */
async function witnessesOf({ scheme }, { version, inputs, outputs, lockTime }, spends, signatures) {
  ensure(signatures.length === inputs.length, "there is not one signature for each input");
  const ofAll = (items, part) => sha256(join(items.map(part)));
  const [outpoints, sequences] = [await ofAll(inputs, (one) => one.outpoint), await ofAll(inputs, (one) => one.sequence)];
  const [amounts, scripts] = [await ofAll(spends, (one) => one.amount), await ofAll(spends, (one) => counted(one.script))];
  const paid = await ofAll(outputs, outputBytes);
  const witnesses = [];
  for (const [at, { amount, script, key, sighash }] of spends.entries()) {
    const [{ outpoint, sequence }, signature, program] = [inputs[at], signatures[at], script.subarray(2)];
    if (scheme === "bip340") {
      const parts = [[0, sighash], version, lockTime, outpoints, amounts, scripts, sequences, paid, [0], littleEndian(at, 4)];
      await checkSchnorr(program, await tagged("TapSighash", parts), signature);
      witnesses.push([concat(signature, sighash === SIGHASH_DEFAULT ? [] : [sighash])]);
    } else {
      const code = counted(concat([0x76, 0xa9, 20], program, [0x88, 0xac]));
      const head = concat(version, await sha256(outpoints), await sha256(sequences), outpoint, code, amount, sequence);
      checkEcdsa(key, await sha256d(head, await sha256(paid), lockTime, littleEndian(SIGHASH_ALL, 4)), signature);
      witnesses.push([concat(derOf(signature), [SIGHASH_ALL]), key]);
    }
  }
  return witnesses.map((items) => listed(items.map(counted)));
}

/** The key signs as if it spent an output that commits to the text. */
async function signedBitcoinText(wallet, text, signatures) {
  const [zero, nothing, script] = [new Uint8Array(4), new Uint8Array(8), await scriptOf(wallet)];
  const virtual = (outpoint, unlock, lock) => ({
    version: zero,
    inputs: [{ outpoint, script: unlock, sequence: zero }],
    outputs: [{ amount: nothing, script: lock }],
    lockTime: zero,
  });
  const toSpend = virtual(new Uint8Array(36).fill(0xff, 32), concat([0, 32], await tagged(BIP322, [text])), script);
  const toSign = virtual(concat(await sha256d(transactionBytes(toSpend)), zero), [], [0x6a]);
  return join(await witnessesOf(wallet, toSign, [{ amount: nothing, script, key: wallet.key, sighash: SIGHASH_DEFAULT }], signatures));
}

async function signedBitcoin(wallet, raw, signatures) {
  if (startsWith(raw, utf8(BIP322))) return signedBitcoinText(wallet, raw.subarray(BIP322.length), signatures);
  const reader = new Reader(raw);
  ensure(equal(reader.take(5), concat("psbt", [0xff])), "it is not a PSBT");
  const [unsigned] = readMap(reader)(UNSIGNED_TX);
  if (!unsigned) throw new LeftToCommand("a PSBT of version 2");
  const [transaction, spends] = [readTransaction(unsigned), []];
  for (const input of transaction.inputs) spends.push(await spendOf(wallet, input, readMap(reader)));
  return transactionBytes(transaction, await witnessesOf(wallet, transaction, spends, signatures));
}
