// Matches address book entries with a payment. The page decodes no transaction, so it takes the recipients and the
// rules that applied from the nodes' log entries.

import { ed25519 } from "@noble/curves/ed25519.js";
import { base58 } from "@scure/base";
import { ensure } from "../src/errors.js";
import type { Entry } from "./additions.js";
import type { Debit, VerifiedEntry } from "./audit.js";
import { sha256Of } from "./encoding.js";
import { canonicalChain, listOf, type Policy, type RuleMatch } from "./policy.js";

const ASSOCIATED_TOKEN_PROGRAM = "ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL";
const TOKEN_PROGRAMS = ["TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA", "TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb"];
const NATIVE = "native";

/** The verified data of a payment. */
export interface Payment {
  policy: Policy;
  chain: string;
  lines: string[];
  attestations: VerifiedEntry[];
  threshold: number;
}

type Destination = Debit & { to: string };

function tokenAccount(owner: string, mint: string, program: string): string | undefined {
  const seeds = [owner, program, mint].map((address) => base58.decode(address));
  const suffix = [base58.decode(ASSOCIATED_TOKEN_PROGRAM), "ProgramDerivedAddress"];
  for (let bump = 255; bump > 0; bump--) {
    const account = sha256Of(...seeds, Uint8Array.of(bump), ...suffix);
    // The account is the first hash that is not a point of the curve.
    if (!ed25519.utils.isValidPublicKey(account, true)) return base58.encode(account);
  }
  return undefined;
}

/** Returns whether a debit goes to an address or to one of its token accounts. */
function reaches({ to, asset }: Destination, address: string): boolean {
  if (to === address) return true;
  // A rule may also name addresses of other chains.
  if (!asset.startsWith("spl:") || !/^[1-9A-HJ-NP-Za-km-z]{32,44}$/.test(address)) return false;
  if (base58.decode(address).length !== 32) return false;
  return TOKEN_PROGRAMS.some((program) => tokenAccount(address, asset.slice("spl:".length), program) === to);
}

/** Returns the destinations that a threshold of nodes logged, if they did. */
function attestedDestinations({ attestations, threshold }: Payment): Destination[] | undefined {
  const logged = attestations.map(({ entry }) => JSON.stringify(entry.details.debits));
  const agreed = logged.find((text) => text && logged.filter((other) => other === text).length >= threshold);
  if (!agreed) return undefined;
  const debits = (JSON.parse(agreed) as Debit[]).filter((debit): debit is Destination => debit.to !== null);
  // Wrapped SOL is logged a second time as SOL, for the limits.
  const tokens = new Set(debits.filter(({ asset }) => asset.startsWith("spl:")).map(({ to, amount }) => to + amount));
  return debits.filter(({ asset, to, amount }) => asset !== NATIVE || !tokens.has(to + amount));
}

/** Returns whether a payment carries exactly this tag, or no memo if the tag is empty. */
function hasTag({ chain, lines }: Payment, tag: string): boolean {
  if (chain.startsWith("tron:")) {
    // A long memo continues on further lines.
    const parts = lines.map((line) => /^memo: "(.*)"$/.exec(line)?.[1] ?? "");
    return parts.join("") === tag.replace(/[\\"]/g, "\\$&");
  }
  const memo = chain.startsWith("solana:") ? lines.find((line) => line.startsWith('memo "')) : undefined;
  return memo === (tag ? `memo "${tag.replace(/[\\"']/g, "\\$&")}"` : undefined);
}

function listIdOf({ to }: RuleMatch): string | undefined {
  return typeof to === "object" && !Array.isArray(to) ? to.list : undefined;
}

/** Returns whether a rule without a list can have allowed a destination. Only the CLI evaluates all its keys. */
function mayAllow(rule: RuleMatch, destination: Destination, { policy, chain }: Payment): boolean {
  // Such a rule can allow everything inside the call or message that it names.
  if (rule.contract !== undefined || rule.type !== undefined) return true;
  if (rule.asset !== undefined && !listOf(rule.asset).includes(destination.asset)) return false;
  if (rule.to === undefined || rule.to === "any") return true;
  if (rule.to !== "allowlist") return listOf(rule.to as string | string[]).some((to) => reaches(destination, to));
  return (policy.address ?? []).some(
    (entry) =>
      canonicalChain(entry.chain) === chain &&
      listOf(entry.assets).includes(destination.asset) &&
      reaches(destination, entry.to),
  );
}

/**
 * Checks that every entry is for a recipient of the payment, and that no recipient lacks an entry. Returns `false` if
 * that cannot be checked, because too few of the log entries list the recipients.
 */
export function checkRecipients(entries: Entry[], payment: Payment): boolean {
  const { policy, chain, lines, attestations, threshold } = payment;
  const isApplied = (id: string) =>
    attestations.filter(({ entry }) => entry.details.rules?.includes(id)).length >= threshold;
  const rules = (policy.rule ?? []).filter(({ id }) => isApplied(id)).map(({ match }) => match ?? {});
  const [listRules, otherRules] = [rules.filter(listIdOf), rules.filter((rule) => !listIdOf(rule))];
  const unrelated = "an entry is not for a recipient of this payment";
  const rulesOf = (entry: Entry) => listRules.filter((rule) => listIdOf(rule) === entry.list);
  ensure(
    entries.every((entry) => entry.chain === chain && rulesOf(entry).length > 0 && hasTag(payment, entry.tag)),
    unrelated,
  );
  if (listRules.length === 0) return true;
  const destinations = attestedDestinations(payment);
  if (!destinations) return entries.length === 0 && otherRules.length > 0;

  const covers = (entry: Entry, to: Destination) => entry.assets.includes(to.asset) && reaches(to, entry.address);
  // A rule that names a contract also looks that contract up in its list.
  const isContract = (entry: Entry) =>
    entry.assets.includes(NATIVE) && rulesOf(entry).some(({ contract }) => listOf(contract).includes(entry.address));
  ensure(
    entries.every((entry) => isContract(entry) || destinations.some((destination) => covers(entry, destination))),
    unrelated,
  );
  // Texts and payments of nothing to oneself need no entry. Among debits of nothing, only a call certainly does.
  const isCalled = (to: string) =>
    listRules.some(({ contract }) => listOf(contract).includes(to)) &&
    !lines.some((line) => line.includes(`from ${to}`));
  const needsNoEntry = (destination: Destination) =>
    (destination.asset === NATIVE && destination.amount === "0" && !isCalled(destination.to)) ||
    otherRules.some((rule) => mayAllow(rule, destination, payment));
  const isAllowed = (destination: Destination) =>
    entries.some((entry) => covers(entry, destination)) || needsNoEntry(destination);
  ensure(entries.some(isContract) || destinations.every(isAllowed), "the addition of a recipient is missing");
  return true;
}
