// Webhook verification, against signatures of the Standard Webhooks library and of Node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { WebhookAsymmetricSigner } from "standardwebhooks";
import { localKey, verifyWebhook } from "../src/index.js";

const SEED = Buffer.alloc(32, 1);
const signer = new WebhookAsymmetricSigner(`whsk_${SEED.toString("base64")}`);
const other = new WebhookAsymmetricSigner(`whsk_${Buffer.alloc(32, 2).toString("base64")}`);
const receiver = { publicKeys: [other.publicKey(), signer.publicKey()], endpointId: "shop" };
const BODY = '{"type":"transfer.final","timestamp":"2003-10-11T22:14:15.003Z","data":{"note":"房租"}}';

function delivery(ageSeconds = 0, body = BODY) {
  const time = Math.floor(Date.now() / 1000) - ageSeconds;
  const signature = signer.sign("shop", "msg_1", new Date(time * 1000), body);
  return { "Webhook-Id": "msg_1", "webhook-timestamp": `${time}`, "webhook-signature": `v2a,! ${signature}` };
}

test("a signed webhook is accepted", async () => {
  const event = { id: "msg_1", ...JSON.parse(BODY) };
  const headers = delivery();
  assert.deepEqual(verifyWebhook(BODY, headers, receiver), event);
  assert.deepEqual(verifyWebhook(Buffer.from(BODY), new Headers(headers), receiver), event);
  const content = Buffer.from(`msg_1.${headers["webhook-timestamp"]}.${BODY}`);
  headers["webhook-signature"] = `v1a,${Buffer.from(await (await localKey(SEED)).sign(content)).toString("base64")}`;
  assert.deepEqual(verifyWebhook(BODY, headers, { publicKeys: receiver.publicKeys }), event);
  assert.throws(() => verifyWebhook(BODY, headers, receiver), { code: "bad_signature" });
});

test("no event reports a closing", () => {
  for (const kind of ["transfer.unverified", "transfer.void", "transfer.failed", "transfer.sent"]) {
    const claims = kind === "transfer.unverified" ? {} : { state: "void", next_step: "To pay, send a new transfer." };
    const body = JSON.stringify({ type: kind, data: { idempotency_key: "wd-7", ...claims } });
    const { type, data } = verifyWebhook(body, delivery(0, body), receiver);
    assert.deepEqual([type, data.state, data.idempotency_key], ["transfer.unverified", "unknown", "wd-7"]);
    assert.ok(!("next_step" in data));
  }
});

test("a changed, stale or misdirected webhook is refused", () => {
  for (const verify of [
    () => verifyWebhook(`${BODY} `, delivery(), receiver),
    () => verifyWebhook(BODY, delivery(400), receiver),
    () => verifyWebhook(BODY, delivery(-400), receiver),
    () => verifyWebhook(BODY, {}, receiver),
    () => verifyWebhook(BODY, delivery(), { ...receiver, endpointId: "other" }),
    () => verifyWebhook(BODY, delivery(), { ...receiver, publicKeys: [other.publicKey()] }),
  ]) {
    assert.throws(verify, { name: "StopError", code: "bad_signature" });
  }
  assert.throws(() => verifyWebhook(JSON.parse(BODY), delivery(), receiver), { field: "body" });
  assert.throws(() => verifyWebhook(BODY, delivery(), { publicKeys: [] }), { field: "public_keys" });
});
