// Passkeys. One prompt signs in to the backend, and gives the secrets that never leave the page.

import { base64urlnopad, hex, utf8 } from "@scure/base";
import { passkeyCopySecret, passkeyExtensions, passkeySecret } from "quorate-wallet";
import type { Role } from "../backend/accounts.js";
import { explain, NO_ANSWER, SignInError, UserError } from "./errors.js";

const NO_PRF = "This passkey cannot encrypt data here. Use another passkey provider or browser.";

export interface Login {
  account: string;
  passkeyId: string;
  /** Encrypts an owner's store, or a guardian's data. */
  secret: Uint8Array;
  copySecret: Uint8Array | undefined;
  /** Whether this passkey has yet to replace the account's other passkeys. */
  isReplacement: boolean;
  /** The reason if the backend has not accepted the sign-in. */
  failure: SignInError | undefined;
  /** Calls the backend, or throws `failure`. */
  call<T>(path: string, body?: object): Promise<T>;
}

/** Sends a GET, or a POST if there is a body. */
export async function request<T>(url: string, body?: object, authorization = ""): Promise<T> {
  const response = await fetch(url, {
    method: body ? "POST" : "GET",
    headers: { authorization, ...(body && { "content-type": "application/json" }) },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(15_000),
  }).catch(() => undefined);
  const reply = await response?.json().catch(() => undefined);
  if (response?.ok && reply !== undefined) return reply;

  // Anything but the backend's own refusal comes from a proxy or a broken server.
  if (typeof reply?.refusal !== "string") throw new UserError(NO_ANSWER);
  throw response?.status === 401 ? new SignInError(reply.refusal) : new UserError(reply.refusal);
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
    throw new UserError("The passkey prompt was cancelled or failed. Try again.");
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
  if (!credential.getClientExtensionResults().prf?.enabled) throw new UserError(NO_PRF);

  await register({ account, credential: withoutSecrets(credential) });
  return signIn(roleOf(account), [{ type: "public-key", id: credential.rawId }]);
}

/** Signs in with one of an owner's passkeys. */
export function signInWith(passkeyId: string): Promise<Login> {
  return signIn("owner", [{ type: "public-key", id: new Uint8Array(base64urlnopad.decode(passkeyId)) }]);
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
    throw new UserError(`This is not ${role === "owner" ? "a wallet's" : "a guardian's"} passkey. Choose another one.`);
  const secret = passkeySecret(credential);
  if (!secret) throw new UserError(NO_PRF);

  let session = { authorization: "", isReplacement: false };
  let failure: SignInError | undefined;
  try {
    session = await request("/api/login", withoutSecrets(credential));
  } catch (error) {
    failure = new SignInError(explain(error));
  }
  return {
    account,
    passkeyId: credential.id,
    secret,
    copySecret: passkeyCopySecret(credential),
    isReplacement: session.isReplacement,
    failure,
    call: (path, body) => (failure ? Promise.reject(failure) : request(path, body, session.authorization)),
  };
}

/** Reloading wipes the passkey's secrets and the session's token, even if the backend cannot be told. */
export async function signOut(login: Login): Promise<void> {
  await login.call("/api/logout", {}).catch(() => {});
  location.reload();
}
