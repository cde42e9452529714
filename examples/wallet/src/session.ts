// One passkey signs in to the server and, if it has a PRF, unlocks the share on this device.

import { hex } from "@scure/base";
import { passkeyExtensions, passkeySecret, Wallet } from "quorate-wallet";
import { Saved } from "./saved.js";

export interface Settings {
  serverKey: string;
  rpcUrl: string;
  dailyLimit: string;
}

export interface Session {
  settings: Settings;
  wallet: Wallet;
  saved<T>(name: string): Saved<T>;
  /** Shows the screen for the wallet's state. */
  resume(): Promise<void>;
  /** A recovery needs an empty store. The earlier ones stay, in case the server lied about them. */
  store: number;
  useStore(store: number): Promise<void>;
}

async function call<T>(path: string, body?: object): Promise<T> {
  const post = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const response = await fetch(`/api/${path}`, { ...(body && post), signal: AbortSignal.timeout(15_000) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

function toHex(buffer: ArrayBuffer | null): string {
  return hex.encode(new Uint8Array(buffer ?? []));
}

export async function register(): Promise<void> {
  const id = crypto.getRandomValues(new Uint8Array(16));
  const name = `Wallet of ${new Date().toLocaleString()}`;
  const credential = await navigator.credentials.create({
    publicKey: {
      rp: { name: "Quorate Wallet" },
      user: { id, name, displayName: name },
      // The sign-in that follows proves the key.
      challenge: id,
      pubKeyCredParams: [
        { type: "public-key", alg: -7 },
        { type: "public-key", alg: -8 },
      ],
      authenticatorSelection: { residentKey: "required", userVerification: "required" },
      extensions: passkeyExtensions(),
    },
  });
  const response = (credential as PublicKeyCredential).response as AuthenticatorAttestationResponse;
  await call("register", { account: hex.encode(id), publicKey: toHex(response.getPublicKey()) });
  new Saved(`${hex.encode(id)}/setup`).set({});
}

export async function signIn(route: (session: Session) => Promise<void>): Promise<Session> {
  const settings = await call<Settings>("settings");
  // A device that has the wallet can veto a recovery even if its login fails.
  const challenge = await call<string>("challenge", {}).catch(() => "00".repeat(32));
  const credential = (await navigator.credentials.get({
    publicKey: {
      challenge: new Uint8Array(hex.decode(challenge)),
      userVerification: "required",
      extensions: passkeyExtensions(),
    },
  })) as PublicKeyCredential;
  const response = credential.response as AuthenticatorAssertionResponse;
  const account = toHex(response.userHandle);
  const login = call<string>("login", {
    account,
    challenge,
    authenticatorData: toHex(response.authenticatorData),
    clientData: toHex(response.clientDataJSON),
    signature: toHex(response.signature),
  });
  const authorization = await login.catch(() => "");

  const saved = <T>(name: string): Saved<T> => new Saved(`${account}/${name}`);
  const current = saved<number>("store").get() ?? 0;
  const open = (store: number): Promise<Wallet> =>
    Wallet.open({
      name: account,
      url: "/wallets",
      serverKey: settings.serverKey,
      headers: { authorization },
      secret: passkeySecret(credential),
      store: `wallet-${store}`,
    });
  const session: Session = {
    settings,
    store: current,
    wallet: await open(current),
    saved,
    resume: () => route(session),
    async useStore(store) {
      await session.wallet.close();
      [session.store, session.wallet] = [store, await open(store)];
      saved("store").set(store);
      await session.resume();
    },
  };
  if (!authorization && current === 0 && !(await session.wallet.info())) await login;
  return session;
}
