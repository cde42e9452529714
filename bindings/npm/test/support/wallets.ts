import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { ed25519 } from "@noble/curves/ed25519.js";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import {
  type ErrorCode,
  GuardianKey,
  type Guardians,
  type KeyType,
  type RecoveryRequest,
  type Signature,
  type SignOptions,
  Wallet,
} from "quorate-wallet";
import { newDevice } from "./server.js";

/** The methods of a wallet in this process or in a browser. */
export type Device = Pick<Wallet, keyof Wallet>;

export const keys = await Promise.all([1, 2, 3].map(() => GuardianKey.open(randomBytes(32))));
export const guardians: Guardians = { threshold: 2, members: keys.map((key) => key.guardian) };
export const MESSAGE = new TextEncoder().encode("a payment");

export function fails(call: Promise<unknown>, code: ErrorCode): Promise<void> {
  return assert.rejects(call, { name: "WalletError", code });
}

export async function cardOf(wallet: Device): Promise<string> {
  return (await wallet.info())?.card ?? assert.fail("no wallet");
}

export async function confirm(wallet: Device, answering = keys, set = guardians): Promise<string[]> {
  const [card, rehearsal] = [await cardOf(wallet), await wallet.rehearse()];
  return wallet.confirmRehearsal(await Promise.all(answering.map((key) => key.rehearse(card, rehearsal, set))));
}

export async function createWallet(keyType: KeyType, options = newDevice()): Promise<Wallet> {
  const wallet = await Wallet.open(options);
  await wallet.create(keyType, guardians);
  await confirm(wallet);
  return wallet;
}

export async function assertSigns(wallet: Device, key?: Uint8Array, options?: SignOptions): Promise<Signature> {
  const publicKey = key ?? (await wallet.publicKey());
  const [scheme, curve] =
    publicKey.length === 32 ? (["ed25519", ed25519] as const) : (["ecdsaSha256", secp256k1] as const);
  const [signature] = await wallet.sign([{ scheme, preimage: MESSAGE }], options);
  assert.ok(curve.verify(signature.bytes, MESSAGE, publicKey));
  return signature;
}

export async function startRecovery(wallet: Device, card: string, next = guardians): Promise<RecoveryRequest> {
  const { request, code } = await wallet.requestRecovery(card, next);
  await wallet.startRecovery(
    request,
    await Promise.all(keys.slice(0, 2).map((key) => key.approve(card, request, code, next))),
  );
  return { request, code };
}

/** Returns the arguments of `restore`. */
export async function collectParts(wallet: Device, card: string): Promise<[string, string[]]> {
  const { request, code } = await startRecovery(wallet, card);
  const release = await wallet.releaseBackup(request);
  return [request, await Promise.all(keys.slice(1).map((key) => key.release(card, release, code)))];
}
