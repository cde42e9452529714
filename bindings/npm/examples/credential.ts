// ANCHOR: credential
import { base64urlnopad, utf8 } from "@scure/base";
import type { Wallet } from "quorate-wallet";

/** Issues a verifiable credential (data model 1.1) as a JWT, with an Ed25519 wallet. */
export async function issueCredential(wallet: Wallet, subject: string, claims: object): Promise<string> {
  const did = await wallet.address("did:key");
  const header = { alg: "EdDSA", typ: "JWT", kid: `${did}#${did.slice("did:key:".length)}` };
  const vc = {
    "@context": ["https://www.w3.org/2018/credentials/v1"],
    type: ["VerifiableCredential"],
    credentialSubject: claims,
  };
  const payload = { iss: did, sub: subject, nbf: Math.floor(Date.now() / 1000), vc };
  const signed = [header, payload].map((part) => base64urlnopad.encode(utf8.decode(JSON.stringify(part)))).join(".");
  const [signature] = await wallet.sign([{ scheme: "ed25519", preimage: utf8.decode(signed) }]);
  return `${signed}.${base64urlnopad.encode(signature.bytes)}`;
}
// ANCHOR_END: credential
