import assert from "node:assert/strict";
import { createDecipheriv, hkdfSync, randomBytes } from "node:crypto";
import { test } from "node:test";
import { decryptGuardianData, encryptGuardianData } from "quorate-wallet";

const secret = randomBytes(32);
const guardians = { threshold: 1, members: [{ did: "did:key:z6Mk", contact: "AQID" }] };
const data = { seed: new Uint8Array(randomBytes(32)), cards: [{ card: "AQID", guardians, owner: "Zoë" }] };
const text = await encryptGuardianData(secret, data);

test("a guardian's data decrypts, also from a file as people save it", async () => {
  for (const saved of [text, `\ufeff${text.replace(/.{40}/g, "$&\r\n")}\r\n`])
    assert.deepEqual(await decryptGuardianData(secret, saved), data);
  assert.notEqual(await encryptGuardianData(secret, data), text);
});

test("OpenSSL decrypts the text by the reference's format", () => {
  const bytes = Buffer.from(text, "base64url");
  const key = Buffer.from(hkdfSync("sha256", secret, "", "quorate/guardian-data/v1", 32));
  const cipher = createDecipheriv("aes-256-gcm", key, bytes.subarray(1, 13)).setAuthTag(bytes.subarray(-16));
  const plaintext = Buffer.concat([cipher.update(bytes.subarray(13, -16)), cipher.final()]);
  assert.deepEqual([bytes[0], plaintext], [1, Buffer.concat([data.seed, Buffer.from(JSON.stringify(data.cards))])]);
});

test("another secret and every altered byte are refused", async () => {
  await assert.rejects(decryptGuardianData(randomBytes(32), text), { code: "locked" });
  const bytes = Buffer.from(text, "base64url");
  for (const index of bytes.keys()) {
    const altered = Buffer.from(bytes.map((byte, at) => (at === index ? byte ^ 1 : byte))).toString("base64url");
    await assert.rejects(decryptGuardianData(secret, altered), { code: index ? "locked" : "invalidArgument" });
  }
  await assert.rejects(decryptGuardianData(secret, "AQ"), { code: "locked" });
});

test("invalid arguments are refused", async () => {
  const code = "invalidArgument";
  for (const bad of ["", "not base64!", "A".repeat(2 ** 20 + 4), undefined])
    await assert.rejects(decryptGuardianData(secret, bad as string), { code });
  const large = [{ card: "A".repeat(2 ** 19), guardians }];
  for (const change of [{ seed: new Uint8Array(31) }, { cards: ["AQID"] }, { cards: undefined }, { cards: large }])
    await assert.rejects(encryptGuardianData(secret, { ...data, ...change } as never), { code });
  await assert.rejects(encryptGuardianData("password" as never, data), { code });
});
