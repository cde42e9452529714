// Exchanges a real request and its approval with third-party libraries. qr.sh runs this in a temporary directory.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import bcUr from "@ngraveio/bc-ur";
import jsQR from "jsqr";

const { UR, URDecoder, UREncoder } = bcUr;
const { QUORATE, CONNECTION } = process.env;
const EXIT_WAITING = 5;
const connection = readFileSync(CONNECTION, "utf8");
const field = (name) => connection.match(new RegExp(`^${name} = "(.*)"$`, "m"))[1];
const signer = (name) => ["--person", name, "--credential", "key", "--signing-key", join(dirname(field("cluster")), "people", `${name}.key`), "--yes"];

function quorate(args, { input, exit = 0 } = {}) {
  const result = spawnSync(QUORATE, [...args, "--json", "--cluster", field("cluster")], { encoding: "utf8", input });
  assert.equal(result.status, exit, `${args.join(" ")}: ${result.stdout}${result.stderr}`);
  return JSON.parse(result.stdout);
}

/** Decodes frames with bc-ur, and compares the result with a file. */
function assertDecodes(frames, type, file) {
  const decoder = new URDecoder();
  for (const frame of frames) decoder.receivePart(frame);
  assert.ok(decoder.isSuccess(), decoder.resultError());
  assert.equal(decoder.resultUR().type, type);
  assert.deepEqual(decoder.resultUR().decodeCBOR(), readFileSync(file));
}

/** Rasterises the rectangles of an SVG image, and reads its QR code with jsQR. */
function readImage(file) {
  const svg = readFileSync(file, "utf8");
  const side = Number(svg.match(/ width="(\d+)"/)[1]);
  const pixels = new Uint8ClampedArray(side * side * 4).fill(255);
  for (const match of svg.matchAll(/M(\d+) (\d+)h(\d+)v(\d+)h-\d+z/g)) {
    const [left, top, width, height] = match.slice(1).map(Number);
    for (let y = top; y < top + height; y++) {
      for (let x = left; x < left + width; x++) pixels.set([0, 0, 0], (y * side + x) * 4);
    }
  }
  const code = jsQR(pixels, side, side);
  assert.deepEqual(code?.chunks.map((chunk) => chunk.type), ["alphanumeric"]);
  return code.data;
}

let id;

before(() => {
  const payment = ["--wallet", field("solana_wallet"), "--to", field("solana_to"), "--amount", "1.1 SOL"];
  const initiator = ["--initiator", field("initiator"), "--initiator-key", field("initiator_key")];
  id = quorate(["request", "submit", ...payment, ...initiator, "--idempotency-key", randomUUID()], { exit: EXIT_WAITING }).request_id;
  quorate(["request", "export", id, "--out", "state"]);
  quorate(["approve", id, "--state", "state", "--out", "statement", ...signer("alice")]);
});

// Leave no pending request in the demo.
after(() => id && quorate(["reject", id, ...signer("bob")]));

test("bc-ur decodes a multi-part request", () => {
  const { frames } = quorate(["request", "qr", "show", "state"]);
  assert.ok(frames.length > 1);
  assertDecodes(frames, "x-quorate-state", "state");
});

test("bc-ur decodes a single-part approval", () => {
  const { frames } = quorate(["request", "qr", "show", "statement", "--fragment", "2000"]);
  assert.equal(frames.length, 1);
  assertDecodes(frames, "x-quorate-statement", "statement");
});

test("jsQR and bc-ur read an approval from its SVG images", () => {
  const { frames, files } = quorate(["request", "qr", "show", "statement", "--svg", "codes"]);
  const scanned = files.map(readImage);
  assert.deepEqual(scanned, frames);
  assertDecodes(scanned, "x-quorate-statement", "statement");
});

test("quorate scans frames from bc-ur, with fountain frames in place of a missed one", () => {
  for (const [file, fragment] of [["state", 150], ["statement", 2000]]) {
    const resource = new UR(UR.fromBuffer(readFileSync(file)).cbor, `x-quorate-${file}`);
    const encoder = new UREncoder(resource, fragment);
    const frames = Array.from({ length: encoder.fragmentsLength * 4 }, () => encoder.nextPart());
    const reply = quorate(["request", "qr", "scan", "--out", `${file}.copy`], { input: frames.slice(1).join("\n") });
    assert.deepEqual(reply.request_ids, [id]);
    assert.deepEqual(readFileSync(`${file}.copy`), readFileSync(file));
  }
  assert.equal(quorate(["approve", "--statement", "statement.copy"]).decisions[0].person, "alice");
});
