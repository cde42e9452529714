// Entry point of the page that `quorate receipt page` writes: reads the form and verifies on every change.

import { bytesToHex } from "@noble/hashes/utils.js";
import { ensure } from "../src/errors.js";
import { browserSupportsEd25519 } from "./ed25519.js";
import { parseToml } from "./encoding.js";
import type { Policy } from "./policy.js";
import { verifyReceipt } from "./receipt.js";
import { element, showReceipt, showVerdict } from "./view.js";

const MAX_FILE = 64 * 1024 * 1024;
const ENCODINGS_BY_BOM: Record<string, string> = { fffe: "utf-16le", feff: "utf-16be" };

/** Decodes UTF-8 or UTF-16, as editors and mail clients may save either. */
async function readFile(file: File): Promise<string> {
  ensure(file.size <= MAX_FILE, `${file.name} has more than ${MAX_FILE} bytes`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  return new TextDecoder(ENCODINGS_BY_BOM[bytesToHex(bytes.subarray(0, 2))] ?? "utf-8").decode(bytes);
}

function parseNodeNumbers(text: string): number[] {
  const numbers = text.split(/[\s,]+/).filter(Boolean);
  ensure(
    numbers.every((number) => /^[1-9]\d*$/.test(number)),
    "distrusted nodes must be numbers, such as 1, 3",
  );
  return numbers.map(Number);
}

/** Reads the verifier's own copy of the current policy, for the nodes that it has retired. */
async function readPolicy(file: File): Promise<Required<Pick<Policy, "cluster_id" | "retired_nodes">>> {
  const policy = parseToml("your policy", await readFile(file)) as Policy;
  const { cluster_id, retired_nodes = [] } = policy;
  ensure(
    Number.isInteger(policy.version) && Array.isArray(retired_nodes) && retired_nodes.every(Number.isInteger),
    `${file.name} is not a policy`,
  );
  return { cluster_id, retired_nodes };
}

/** Counts form changes, so that only the latest verification shows its result. */
let latestRun = 0;

async function update(): Promise<void> {
  const run = ++latestRun;
  const input = element<HTMLInputElement>;
  const [receipt, clusterFile] = [input("receipt").files?.[0], input("cluster").files?.[0]];
  if (!receipt) return showVerdict("idle", "Choose a receipt", "It is checked in your browser and is not uploaded.");
  showVerdict("busy", "Checking…", "");
  try {
    const trustAnchor = input("fingerprint").value.trim() || (clusterFile ? await readFile(clusterFile) : "");
    const policyFile = input("policy").files?.[0];
    const policy = policyFile && (await readPolicy(policyFile));
    const excluded = [...parseNodeNumbers(input("distrust").value), ...(policy?.retired_nodes ?? [])];
    const verified = await verifyReceipt(await readFile(receipt), trustAnchor, excluded);
    ensure(!policy || policy.cluster_id === verified.receipt.cluster.id, "your policy is for another cluster");
    if (run === latestRun) showReceipt(verified);
  } catch (error) {
    const explanation = `Do not trust this file's contents. Reason: ${(error as Error).message}.`;
    if (run === latestRun) showVerdict("refused", "Verification failed", explanation);
  }
}

if (await browserSupportsEd25519()) {
  const form = element<HTMLFieldSetElement>("inputs");
  form.addEventListener("input", update);
  form.disabled = false;
  update();
} else {
  const advice = "Open the file directly in a newer browser, or use the CLI.";
  showVerdict("idle", "This browser cannot check receipts", `Ed25519 is not available to this page. ${advice}`);
}
