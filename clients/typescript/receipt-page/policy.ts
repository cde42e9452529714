// The parts of a policy that the page reads. The nodes validate a policy before they sign under it, so the page does
// not validate it again.

import { parseSelector } from "../src/selector.js";

type OneOrMore = string | string[];

export interface Policy {
  version: number;
  cluster_id: string;
  policy_id: string;
  prev_hash?: string;
  retired_nodes?: number[];
  gate?: { id: string };
  machine?: { id: string; key: string }[];
  relayer?: Relayer[];
  observer?: { id: string; key: string }[];
  person?: { id: string; groups?: OneOrMore; credential?: Credential[] }[];
  address?: { chain: string; to: string; assets: OneOrMore }[];
  address_list?: { id: string; add: { group: string; min: number } }[];
  rule?: { id: string; match?: RuleMatch }[];
  wallet?: { id: string; key_id: string; chain: string; path?: string; children?: string }[];
}

interface Relayer {
  id: string;
  key: string;
  wallets: OneOrMore;
  observers?: number;
}

export interface RuleMatch {
  to?: OneOrMore | { list: string };
  asset?: OneOrMore;
  contract?: OneOrMore;
  type?: OneOrMore;
}

export interface PasskeyCredential {
  id: string;
  kind: "passkey";
  key: string;
  rp_id: string;
  origins: string[];
}

export type Credential = { id: string; kind: "ed25519" | "ssh"; key: string } | PasskeyCredential;

export function listOf(value: OneOrMore | undefined): string[] {
  return typeof value === "string" ? [value] : (value ?? []);
}

/** Returns the name that intents and additions have for a chain of the policy. */
export function canonicalChain(name: string): string {
  return name === "bitcoin:testnet4" ? "bitcoin:testnet" : name;
}

/** Returns the relayer of a wallet or of its deposit address. */
export function relayerOf(policy: Policy, selector: string): Relayer | undefined {
  const { id } = parseSelector(selector);
  return policy.relayer?.find(({ wallets }) => listOf(wallets).includes(id));
}

/** Returns a signer's credentials. A machine has one, named `key`. */
export function credentialsOf(policy: Policy, name: string): Credential[] {
  const machine = policy.machine?.find(({ id }) => id === name);
  if (machine) return [{ id: "key", kind: "ed25519", key: machine.key }];
  return policy.person?.find(({ id }) => id === name)?.credential ?? [];
}
