// Accounts and their passkeys. Like the test chain, they exist only in memory.

import { randomBytes } from "node:crypto";
import {
  verifyAuthenticationResponse,
  verifyRegistrationResponse,
  type WebAuthnCredential,
} from "@simplewebauthn/server";
import express, { type Request, type Router } from "express";
import { LRUCache } from "lru-cache";
import { walletName } from "../src/wallet-name.js";

/** The most passkeys, challenges, codes and sessions. */
const CAPACITY = 10_000;
const MINUTE_MS = 60_000;
/** An account is either a wallet's owner or a guardian, so that one passkey is never both. */
const ACCOUNT_ID = /^(owner|guardian)-[0-9a-f]{32}$/;
const EMAIL = /^[!-~]{1,64}@[!-~]{1,255}$/;

export type Role = "owner" | "guardian";

export interface Account {
  id: string;
  createdAt: Date;
  email?: string;
  /** A guardian's seed and cards, which only that guardian's passkey decrypts. */
  guardianData?: string;
}

interface Passkey {
  account: Account;
  credential: WebAuthnCredential;
  /** Whether it was added to an account, and has not yet replaced that account's other passkeys. */
  isReplacement: boolean;
}

/** An error whose message the page shows. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

const accounts = new Map<string, Account>();
const passkeys = new Map<string, Passkey>();
const challenges = new LRUCache<string, true>({ max: CAPACITY, ttl: 5 * MINUTE_MS });
const codes = new LRUCache<string, Account>({ max: CAPACITY, ttl: 15 * MINUTE_MS });
const sessions = new LRUCache<string, Passkey>({ max: CAPACITY, ttl: 60 * MINUTE_MS });

function random(): string {
  return randomBytes(24).toString("base64url");
}

/** Stands for a mail service. One address can have several wallets, so each mail names its own. */
export function sendMail(accountId: string, text: string): void {
  const account = accounts.get(accountId);
  if (!account) return;
  console.log(
    `Mail to ${account.email}: ${walletName(account.id)}, created ${account.createdAt.toUTCString()}: ${text}`,
  );
}

function accountsOf(email: string): Account[] {
  return [...accounts.values()].filter((it) => it.email === email.toLowerCase());
}

/** Only the address learns that it has a wallet. A refusal would tell anybody, and let anybody reserve an address. */
function reportFurtherWallet({ id, email }: Account): void {
  const [first] = email ? accountsOf(email) : [];
  if (!first || first.id === id) return;
  const advice = `To open ${walletName(first.id)}, sign in with its passkey, or select "I lost my passkey".`;
  sendMail(id, `This is a new, empty wallet, but your email address already has one. ${advice}`);
}

/** Returns the passkey of the request's session. A session ends when its passkey is removed. */
export function signedIn(request: Request, role: Role): Passkey {
  const passkey = sessions.get(request.get("authorization") ?? "");
  if (!passkey?.account.id.startsWith(role))
    throw new Refusal(401, "Your session has ended. Reload the page and sign in.");
  if (!passkeys.has(passkey.credential.id))
    throw new Refusal(401, "This passkey was replaced. Sign in with your newest one.");
  return passkey;
}

/** Returns the account that a new passkey may join: a new one, or an owner's, with its session or a mailed code. */
function accountToJoin(request: Request): Account {
  const { account: id, email, code } = request.body;
  if (code !== undefined) {
    const account = codes.get(code);
    if (!account) throw new Refusal(401, "This code is wrong or has expired. Ask for a new one.");
    codes.delete(code);
    return account;
  }
  if (accounts.has(id)) return signedIn(request, "owner").account;

  if (typeof id !== "string" || !ACCOUNT_ID.test(id)) throw new Refusal(400, "Invalid account. Reload the page.");
  if (id.startsWith("guardian")) return { id, createdAt: new Date() };
  if (typeof email !== "string" || !EMAIL.test(email)) throw new Refusal(400, "Invalid email address. Check it.");
  return { id, createdAt: new Date(), email: email.toLowerCase() };
}

export function accountRoutes(origin: string): Router {
  const routes = express.Router();
  const expected = {
    expectedOrigin: origin,
    expectedRPID: new URL(origin).hostname,
    expectedChallenge: (challenge: string) => challenges.has(challenge) && challenges.delete(challenge),
  };

  routes.post("/challenge", (_, response) => {
    const challenge = random();
    challenges.set(challenge, true);
    response.json(challenge);
  });

  routes.post("/register", async (request, response) => {
    const result = await verifyRegistrationResponse({ ...expected, response: request.body.credential }).catch(() => {});
    const credential = result?.registrationInfo?.credential;
    if (!credential || passkeys.has(credential.id)) throw new Refusal(400, "The passkey was not accepted. Try again.");
    if (passkeys.size >= CAPACITY) throw new Refusal(503, "The example has too many accounts. Restart it.");

    const account = accountToJoin(request);
    const isReplacement = accounts.has(account.id);
    passkeys.set(credential.id, { account, credential, isReplacement });
    accounts.set(account.id, account);
    if (!isReplacement) reportFurtherWallet(account);
    response.json({});
  });

  routes.post("/login", async (request, response) => {
    const passkey = passkeys.get(request.body.id);
    if (!passkey) throw new Refusal(401, "This passkey is unknown, or was replaced. Choose another one.");
    const { credential, isReplacement } = passkey;
    const result = await verifyAuthenticationResponse({ ...expected, credential, response: request.body }).catch(
      () => {},
    );
    if (!result?.verified) throw new Refusal(401, "The sign-in failed. Try again.");

    const authorization = `Bearer ${random()}`;
    sessions.set(authorization, passkey);
    response.json({ authorization, isReplacement });
  });

  routes.post("/logout", (request, response) => {
    sessions.delete(request.get("authorization") ?? "");
    response.json({});
  });

  routes.post("/remove-other-passkeys", (request, response) => {
    const own = signedIn(request, "owner");
    for (const [id, other] of passkeys) if (other.account === own.account && other !== own) passkeys.delete(id);
    own.isReplacement = false;
    sendMail(own.account.id, "A new passkey has replaced your other passkeys.");
    response.json({});
  });

  // The answer does not show whether the address has an account.
  routes.post("/mail-code", (request, response) => {
    for (const account of accountsOf(String(request.body.email))) {
      const code = `${account.id}.${random()}`;
      codes.set(code, account);
      sendMail(account.id, `To add a passkey, enter this code: ${code}`);
    }
    response.json({});
  });
  return routes;
}
