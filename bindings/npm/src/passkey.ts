/** Returns the `extensions` with which to create a passkey and to sign in, so that it yields a secret. */
export function passkeyExtensions(): { prf: { eval: { first: Uint8Array<ArrayBuffer> } } } {
  return { prf: { eval: { first: new TextEncoder().encode("quorate/wallet-store/v1") } } };
}

/**
 * Returns the secret of a sign-in, or `undefined` if the authenticator has no PRF. The credential's `toJSON()` contains
 * the secret too, so never send that to the server.
 */
export function passkeySecret(credential: {
  getClientExtensionResults(): { prf?: { results?: { first: ArrayBuffer | ArrayBufferView } } };
}): Uint8Array | undefined {
  const secret = credential.getClientExtensionResults().prf?.results?.first;
  if (ArrayBuffer.isView(secret)) return new Uint8Array(secret.buffer, secret.byteOffset, secret.byteLength);
  return secret && new Uint8Array(secret);
}
