import assert from "node:assert/strict";
import { test } from "node:test";
import { ED25519_TORSION_SUBGROUP, ed25519 } from "@noble/curves/ed25519.js";
import { bytesToNumberLE, concatBytes, hexToBytes, numberToBytesLE } from "@noble/curves/utils.js";
import { sha512 } from "@noble/hashes/sha2.js";
import { FixError, type InitiatorKey, localKey } from "../src/index.js";
import { signWith } from "../src/key.js";
import { checkEd25519 } from "../src/signatures.js";

const SEED = "ab".repeat(32);
const MESSAGE = new Uint8Array(32);

test("a key file may have whitespace, and an invalid one is not quoted", async () => {
  const key = await localKey(`\ufeff${SEED.toUpperCase()}\r\n`);
  assert.deepEqual(key.publicKey, ed25519.getPublicKey(hexToBytes(SEED)));
  await assert.rejects(localKey(`${SEED}0`), (error) => error instanceof FixError && !error.message.includes("abab"));
});

test("a KMS that is unavailable, refuses or holds another key", async () => {
  const [{ publicKey }, other] = [await localKey(SEED), await localKey(new Uint8Array(32))];
  const by = (sign: InitiatorKey["sign"]) => signWith({ publicKey, sign }, MESSAGE);
  await assert.rejects(
    by(() => Promise.reject(new Error("away"))),
    { name: "RetryError" },
  );
  await assert.rejects(
    by(() => Promise.reject(new FixError("not_authorised", "no"))),
    { code: "not_authorised" },
  );
  await assert.rejects(by(other.sign), { name: "FixError", field: "key" });
});

test("an Ed25519 signature with a point of small order is refused, though the library accepts it", () => {
  const { scalar, pointBytes } = ed25519.utils.getExtendedPublicKey(hexToBytes(SEED));
  for (const point of ED25519_TORSION_SUBGROUP.map((text) => hexToBytes(text))) {
    const challenge = bytesToNumberLE(sha512(concatBytes(point, pointBytes, MESSAGE)));
    const signature = concatBytes(point, numberToBytesLE(ed25519.Point.Fn.create(challenge * scalar), 32));
    assert.ok(ed25519.verify(signature, MESSAGE, pointBytes, { zip215: false }));
    assert.throws(() => checkEd25519(pointBytes, MESSAGE, signature));
  }
});
