// The parts of a policy that the page reads. The nodes validate a policy before they sign under it, so the page does
// not validate it again.

export interface Policy {
  version: number;
  cluster_id: string;
  retired_nodes?: number[];
  gate?: { id: string };
  machine?: { id: string; key: string }[];
  person?: { id: string; credential?: Credential[] }[];
  wallet?: { id: string; key_id: string; chain: string; path?: string; children?: string }[];
}

export interface PasskeyCredential {
  id: string;
  kind: "passkey";
  key: string;
  rp_id: string;
  origins: string[];
}

export type Credential = { id: string; kind: "ed25519" | "ssh"; key: string } | PasskeyCredential;

/** Returns a signer's credentials. A machine has one, named `key`. */
export function credentialsOf(policy: Policy, name: string): Credential[] {
  const machine = policy.machine?.find(({ id }) => id === name);
  if (machine) return [{ id: "key", kind: "ed25519", key: machine.key }];
  return policy.person?.find(({ id }) => id === name)?.credential ?? [];
}
