// Passkeys. One prompt signs in to the backend, and gives the secrets that never leave the page.

import { base64urlnopad, hex, utf8 } from "@scure/base";
import { passkeyCopySecret, passkeyExtensions, passkeySecret } from "quorate-wallet";
import type { Role } from "../backend/accounts.js";

const NO_PRF = "This passkey cannot encrypt data here. Use another passkey provider or browser.";

export interface Login {
  account: string;
  passkeyId: string;
  /** Encrypts an owner's store, or a guardian's data. */
  secret: Uint8Array;
  copySecret: Uint8Array | undefined;
  /** Whether this passkey has yet to replace the account's other passkeys. */
  isReplacement: boolean;
  /** Calls the backend. If the backend has refused the sign-in, it throws that error. */
  call<T>(path: string, body?: object): Promise<T>;
}

/** Sends a GET, or a POST if there is a body. */
export async function request<T>(url: string, body?: object, authorization = ""): Promise<T> {
  const response = await fetch(url, {
    method: body ? "POST" : "GET",
    headers: { authorization, ...(body && { "content-type": "application/json" }) },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(15_000),
  }).catch(() => Promise.reject(new Error("The server did not answer. Check your connection and try again.")));
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

function randomHex(length: number): string {
  return hex.encode(crypto.getRandomValues(new Uint8Array(length)));
}

export function newAccount(role: Role): string {
  return `${role}-${randomHex(16)}`;
}

function roleOf(account: string): Role {
  return account.startsWith("guardian") ? "guardian" : "owner";
}

function extensions(role: Role): AuthenticationExtensionsClientInputs {
  return passkeyExtensions(role === "owner" ? "wallet" : "guardian");
}

async function newChallenge(): Promise<Uint8Array<ArrayBuffer>> {
  return new Uint8Array(base64urlnopad.decode(await request("/api/challenge", {})));
}

/** Browsers word the errors of a prompt for developers, and do not say why it failed. */
async function prompt(ask: () => Promise<Credential | null>): Promise<PublicKeyCredential> {
  try {
    return (await ask()) as PublicKeyCredential;
  } catch {
    throw new Error("The passkey prompt was cancelled or failed. Try again.");
  }
}

/** Returns a credential for the backend. Its extension results are the secrets. */
function withoutSecrets(credential: PublicKeyCredential): object {
  return { ...credential.toJSON(), clientExtensionResults: {} };
}

/** Creates a passkey, which `register` gives to the backend, and signs in with it. */
export async function createPasskey(
  account: string,
  label: string,
  register: (body: object) => Promise<unknown>,
): Promise<Login> {
  const name = `${label}, ${new Date().toLocaleString()}`;
  const publicKey: PublicKeyCredentialCreationOptions = {
    rp: { name: "Quorate Wallet" },
    // With an equal id, the new passkey would overwrite the old one, and with it the secrets that are still needed.
    user: { id: new Uint8Array(utf8.decode(`${account}.${randomHex(8)}`)), name, displayName: name },
    challenge: await newChallenge(),
    pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })),
    authenticatorSelection: { residentKey: "required", userVerification: "required" },
    extensions: extensions(roleOf(account)),
  };
  const credential = await prompt(() => navigator.credentials.create({ publicKey }));
  if (!credential.getClientExtensionResults().prf?.enabled) throw new Error(NO_PRF);

  await register({ account, credential: withoutSecrets(credential) });
  return signIn(roleOf(account), [{ type: "public-key", id: credential.rawId }]);
}

/** Succeeds even if the backend refuses, because a device that has the wallet can veto without a login. */
export async function signIn(role: Role, allowCredentials: PublicKeyCredentialDescriptor[] = []): Promise<Login> {
  const challenge = await newChallenge().catch(() => new Uint8Array(32));
  const credential = await prompt(() =>
    navigator.credentials.get({
      publicKey: { challenge, allowCredentials, userVerification: "required", extensions: extensions(role) },
    }),
  );
  const { userHandle } = credential.response as AuthenticatorAssertionResponse;
  const [account = ""] = new TextDecoder().decode(userHandle ?? undefined).split(".");
  // Otherwise whoever steals the owner's passkey would also have a guardian.
  if (roleOf(account) !== role)
    throw new Error(`This is not ${role === "owner" ? "a wallet's" : "a guardian's"} passkey. Choose another one.`);
  const secret = passkeySecret(credential);
  if (!secret) throw new Error(NO_PRF);

  const session = request<{ authorization: string; isReplacement: boolean }>("/api/login", withoutSecrets(credential));
  return {
    account,
    passkeyId: credential.id,
    secret,
    copySecret: passkeyCopySecret(credential),
    isReplacement: (await session.catch(() => undefined))?.isReplacement ?? false,
    call: async (path, body) => request(path, body, (await session).authorization),
  };
}
