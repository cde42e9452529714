import { ensure } from "./arguments.js";

type PrfOutput = ArrayBuffer | ArrayBufferView;

/** The part of a `PublicKeyCredential` that has its secrets. */
export interface PasskeyCredential {
  getClientExtensionResults(): { prf?: { enabled?: boolean; results?: { first: PrfOutput; second?: PrfOutput } } };
}

/**
 * Returns the `extensions` with which to create a passkey and to sign in, so that it yields secrets: those of a
 * wallet's store and copy, or that of a guardian's data.
 */
export function passkeyExtensions(role: "wallet" | "guardian" = "wallet"): {
  prf: { eval: { first: Uint8Array<ArrayBuffer>; second?: Uint8Array<ArrayBuffer> } };
} {
  ensure(role === "wallet" || role === "guardian", "unknown role of a passkey; use wallet or guardian");
  const input = (text: string) => new TextEncoder().encode(text);
  if (role === "guardian") return { prf: { eval: { first: input("quorate/guardian-data/v1") } } };
  return { prf: { eval: { first: input("quorate/wallet-store/v1"), second: input("quorate/wallet-copy/v1") } } };
}

/**
 * Returns the secret of a sign-in, or `undefined` if the authenticator has no PRF. The credential's `toJSON()` contains
 * the secret too, so never send that to the server.
 *
 * Throws `invalidArgument` for a new passkey that gives its first secret at a sign-in, as security keys do. A store
 * created without that secret would not open later.
 */
export function passkeySecret(credential: PasskeyCredential): Uint8Array | undefined {
  return prfOutput(credential, "first");
}

/** Returns the `copySecret` of a sign-in with `passkeyExtensions()`. It is absent, or throws, as `passkeySecret` does. */
export function passkeyCopySecret(credential: PasskeyCredential): Uint8Array | undefined {
  return prfOutput(credential, "second");
}

function prfOutput(credential: PasskeyCredential, name: "first" | "second"): Uint8Array | undefined {
  const { enabled, results } = credential.getClientExtensionResults().prf ?? {};
  ensure(
    results?.first || !enabled,
    "this passkey gives its secret only at a sign-in; sign in, and pass that credential",
  );

  const secret = results?.[name];
  if (ArrayBuffer.isView(secret)) return new Uint8Array(secret.buffer, secret.byteOffset, secret.byteLength);
  return secret && new Uint8Array(secret);
}
