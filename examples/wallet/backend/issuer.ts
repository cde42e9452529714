// The part of an OpenID Connect provider that the wallet server uses: discovery, public keys and tokens.

import express, { type Router } from "express";
import { calculateJwkThumbprint, exportJWK, generateKeyPair, SignJWT } from "jose";
import { signedIn } from "./accounts.js";

export const AUDIENCE = "example-wallet";
const ALGORITHM = "ES256";
/** The wallet server cannot see that a passkey was removed, so its tokens must expire soon. */
const TOKEN_LIFETIME = "60s";

export async function issuerRoutes(origin: string): Promise<Router> {
  const { privateKey, publicKey } = await generateKeyPair(ALGORITHM);
  const jwk = await exportJWK(publicKey);
  const header = { alg: ALGORITHM, kid: await calculateJwkThumbprint(jwk) };

  const routes = express.Router();
  routes.get("/.well-known/openid-configuration", (_, response) => {
    response.json({ issuer: origin, jwks_uri: `${origin}/jwks.json` });
  });
  routes.get("/jwks.json", (_, response) => {
    response.json({ keys: [{ ...jwk, ...header, use: "sig" }] });
  });
  routes.post("/api/token", async (request, response) => {
    // The wallet has its account's name, so that a device can veto without asking anybody for that name.
    const { id } = signedIn(request, "owner").account;
    const token = new SignJWT({ iss: origin, aud: AUDIENCE, sub: id }).setProtectedHeader(header);
    response.json(await token.setIssuedAt().setExpirationTime(TOKEN_LIFETIME).sign(privateKey));
  });
  return routes;
}
