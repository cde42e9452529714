// Signs replies as the test server, by the formats in the specifications of channels and of the wallet server.

import { createHash, hkdfSync } from "node:crypto";
import { ed25519 } from "@noble/curves/ed25519.js";
import type { Exchange } from "./server.js";

const SIGNATURE = 64;
const seed = new Uint8Array(hkdfSync("sha256", Buffer.alloc(32), "", "quorate/wallet-server/identity", 32));

function taggedHash(name: string, ...fields: Uint8Array[]): Buffer {
  const tag = createHash("sha256").update(`TS1/v1/${name}`).digest();
  const hash = createHash("sha256").update(tag).update(tag);
  for (const field of fields) hash.update(field.length.toString(16).padStart(8, "0"), "hex").update(field);
  return hash.digest();
}

/** Changes the signature share at the end of an Ed25519 reply, and signs its frame and the reply again. */
export function falsifyShare(wallet: string, { request, reply }: Exchange): void {
  // After the version, the replica, the nonce, and the frame's length, version and type.
  const frame = reply.subarray(1 + 4 + reply.readUInt32BE(1) + 32 + 4 + 2, -2 * SIGNATURE);
  frame.writeUInt8(frame.readUInt8(frame.length - 16) ^ 1, frame.length - 16);
  reply.set(ed25519.sign(taggedHash("channel/frame", frame), seed), reply.length - 2 * SIGNATURE);
  const digest = taggedHash(
    "remote/request",
    ed25519.getPublicKey(seed),
    Buffer.from(wallet),
    request.subarray(0, -SIGNATURE),
  );
  reply.set(
    ed25519.sign(taggedHash("remote/reply", digest, reply.subarray(0, -SIGNATURE)), seed),
    reply.length - SIGNATURE,
  );
}
