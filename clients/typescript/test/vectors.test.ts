// Tests against the vectors that the Rust client generated.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { localKey, Prepared, QuorateError, textMessage } from "../src/index.js";
import { signOrder } from "../src/intent.js";
import { checkReplacement } from "../src/replacement.js";
import { type Call, type Matter, signStatement, signToken } from "../src/statement.js";
import type { Answer } from "../src/status.js";
import { verify } from "../src/verify.js";
import { conflictKeys, readWallet, type WalletAnswer } from "../src/wallet.js";

interface Case {
  name: string;
  wallet: WalletAnswer;
  text?: string;
  order: { raw_tx: string; idempotency_key: string; note: string; lifetime_ms: number };
  refused?: string;
  conflict_keys: string[];
  signed: { intent: string; id: string; signature: string };
  answer: Answer;
  variants?: { name: string; answer: Partial<Answer>; wallet: Partial<WalletAnswer>; verdict: string }[];
}

async function load<T>(name: string) {
  const file = JSON.parse(
    readFileSync(new URL(`../../../../tests/vectors/client/${name}.json`, import.meta.url), "utf8"),
  );
  assert.ok(file.cases.length > 0);
  const who = { clusterId: file.cluster_id, initiator: file.initiator, key: await localKey(file.seed) };
  return { who, nowMs: file.now_ms as number, cases: file.cases as T[] };
}

function verdictOn(id: string, answer: Answer, wallet: WalletAnswer): string {
  try {
    const { signedTx, signatures } = verify(id, answer, readWallet(wallet.id, wallet));
    assert.deepEqual([signedTx, ...signatures].map(bytesToHex), [answer.signed_tx, ...answer.signatures]);
    return "released";
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    assert.ok(!error.status || !("signed_tx" in error.status || "signatures" in error.status));
    return `${error.name.replace("Error", "").toLowerCase()}:${error.code}`;
  }
}

for (const file of ["intents", "solana", "ethereum", "segwit", "taproot"]) {
  test(file, async () => {
    const { who, nowMs, cases } = await load<Case>(file);
    for (const { name, order, signed, ...given } of cases) {
      const wallet = readWallet(given.wallet.id, given.wallet);
      const rawTx = given.text ? textMessage(wallet, given.text) : hexToBytes(order.raw_tx);
      const { idempotency_key: idempotencyKey, lifetime_ms: lifetimeMs, note } = order;
      const signing = signOrder({ wallet: wallet.id, rawTx, idempotencyKey, lifetimeMs, note }, wallet, who, nowMs);
      if (given.refused) {
        await assert.rejects(signing, { name: "FixError", field: given.refused }, name);
        continue;
      }
      const { bytes } = await signing;
      assert.equal(bytesToHex(bytes), signed.intent + signed.signature, name);
      assert.equal(Prepared.fromBytes(bytes).id, signed.id, name);
      assert.deepEqual(conflictKeys(wallet, rawTx), given.conflict_keys, name);
      const { intent } = Prepared.fromBytes(bytes);
      for (const field of ["wallet", "key_id", "chain"]) {
        const other = { ...intent, [field]: "00" };
        assert.throws(() => checkReplacement(signed.id, other, intent, wallet), /another wallet, key or chain/);
      }
      for (const variant of given.variants ?? []) {
        const got = verdictOn(
          signed.id,
          { ...given.answer, ...variant.answer },
          { ...given.wallet, ...variant.wallet },
        );
        assert.equal(got, variant.verdict, `${name}, ${variant.name}: ${got}`);
      }
    }
  });
}

test("statements", async () => {
  type Said = { matter: Matter; credential: string; issued_ms: number; nonce: string; signed: string };
  const { who, cases } = await load<Said>("statements");
  for (const { matter, credential, issued_ms, nonce, signed } of cases) {
    assert.equal(bytesToHex(await signStatement(matter, { ...who, credential }, issued_ms, hexToBytes(nonce))), signed);
  }
});

test("tokens", async () => {
  const { who, cases } = await load<Call & { expires_ms: number; token: string }>("tokens");
  for (const call of cases) assert.equal(await signToken(call, who, call.expires_ms), call.token);
});

test("no value in any response field causes a third-party error or a different transaction", async () => {
  const [given] = (await load<Case>("solana")).cases;
  assert.ok(given);
  for (const value of [undefined, null, 1, "", "zz", [null], [{}], { toString: 1 }]) {
    for (const member of [...Object.keys(given.answer), "failure"]) {
      for (const state of ["released", "denied"] as const) {
        verdictOn(given.signed.id, { ...given.answer, state, [member]: value }, given.wallet);
      }
    }
    for (const member of ["chain", "key_id", "key", "address"]) {
      assert.notEqual(verdictOn(given.signed.id, given.answer, { ...given.wallet, [member]: value }), "released");
    }
  }
});

test("the error of a failed request has the nodes' warning", async () => {
  const { answer, wallet, signed } = (await load<Case>("solana")).cases[0] ?? assert.fail();
  const failure: Answer["failure"] = { code: "conflict", message: "no", reasons: ["paid"], hint: "look", culprits: [] };
  const failed: Answer = { ...answer, state: "failed", failure };
  assert.throws(() => verify(signed.id, failed, readWallet(wallet.id, wallet)), /no; paid; look; this is no proof/);
});
