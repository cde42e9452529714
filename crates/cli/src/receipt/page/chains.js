
// For each chain: verifies the signatures under the wallet's key and puts them into the transaction.

function only(signatures) {
  ensure(signatures.length === 1, "expected one signature");
  return signatures[0];
}

/** `blockhashes` are those that the initiator has signed; one of them fills in a late blockhash. */
async function signedSolana({ key }, raw, signatures, { claimed, blockhashes }) {
  const signature = only(signatures);
  if (startsWith(raw, concat([0xff], "solana offchain"))) {
    await checkEd25519(key, raw, signature);
    return signature;
  }
  const reader = new Reader(raw);
  if (raw[0] === 0x80) reader.take(1); // Version 0.
  const [required] = reader.take(3);
  // Counts from 128 on take a second byte, but that many accounts do not fit in a packet.
  const accounts = Array.from({ length: reader.number(1) }, () => reader.take(32));
  const head = concat([required], ...accounts.slice(0, required).map((signer) => (equal(signer, key) ? signature : new Uint8Array(64))));
  const [message, at] = [raw.slice(), reader.at];
  if (number(reader.take(32)) === 0n) {
    const late = claimed.subarray(head.length + at).subarray(0, 32);
    ensure(blockhashes.includes(base58(late)), "the initiator did not sign its blockhash");
    message.set(late, at);
  }
  await checkEd25519(key, message, signature);
  return concat(head, message);
}

const [RLP_TEXT, RLP_LIST, RLP_SHORT] = [0x80, 0xc0, 55];

function rlp(kind, bytes) {
  if (kind === RLP_TEXT && bytes.length === 1 && bytes[0] < RLP_TEXT) return bytes;
  if (bytes.length <= RLP_SHORT) return concat([kind + bytes.length], bytes);
  const length = withoutZeros(bigEndian(bytes.length, 4));
  return concat([kind + RLP_SHORT + length.length], length, bytes);
}

/** Reads the payload of the next RLP item. */
function readRlp(reader) {
  const first = reader.number(1);
  if (first < RLP_TEXT) return Uint8Array.of(first);
  const length = first - (first < RLP_LIST ? RLP_TEXT : RLP_LIST);
  return reader.take(length <= RLP_SHORT ? length : reader.number(length - RLP_SHORT));
}

function signedEthereum({ key }, raw, signatures) {
  if (startsWith(raw, utf8("{"))) throw new LeftToCommand("typed data (EIP-712)");
  const signature = only(signatures);
  checkEcdsa(key, keccak256(raw), signature);
  const odd = signature[64];
  ensure(odd !== undefined, "the signature has no recovery id");
  if (raw[0] === 0x19) return concat(signature.subarray(0, 64), [27 + odd]);
  const type = raw.subarray(0, raw[0] < RLP_LIST ? 1 : 0);
  let [fields, v] = [readRlp(new Reader(raw.subarray(type.length))), BigInt(odd)];
  if (type.length === 0) {
    // EIP-155: the signature replaces the chain ID and two zeros that follow the first six fields.
    const reader = new Reader(fields);
    for (let field = 0; field < 6; field++) readRlp(reader);
    [fields, v] = [fields.subarray(0, reader.at), 2n * number(readRlp(reader)) + 35n + v];
  }
  const numbers = [bigEndian(v, 32), signature.subarray(0, 32), signature.subarray(32, 64)];
  return concat(type, rlp(RLP_LIST, concat(fields, ...numbers.map((bytes) => rlp(RLP_TEXT, withoutZeros(bytes))))));
}

const CHAINS = new Map(Object.entries({ bitcoin: signedBitcoin, ethereum: signedEthereum, solana: signedSolana }));
