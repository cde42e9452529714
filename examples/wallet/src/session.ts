// One passkey signs in to the server and, if it has a PRF, unlocks the share on this device.

import { hex } from "@scure/base";
import { passkeyExtensions, passkeySecret, Wallet } from "quorate-wallet";
import { Saved } from "./saved.js";
import { hasCode } from "./ui.js";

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
  /** The next sign-in opens it only if it has a wallet, or once `keepStore` is called. */
  useStore(store: number): Promise<void>;
  keepStore(): Promise<void>;
  replaceAccount(): Promise<void>;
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

type Router = (session: Session) => Promise<void>;

export async function register(route: Router): Promise<void> {
  const id = crypto.getRandomValues(new Uint8Array(16));
  const name = `Wallet of ${new Date().toLocaleString()}`;
  const credential = (await navigator.credentials.create({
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
  })) as PublicKeyCredential;
  const response = credential.response as AuthenticatorAttestationResponse;
  await new Saved<boolean>(`${hex.encode(id)}/is-new`).set(true);
  await call("register", { account: hex.encode(id), publicKey: toHex(response.getPublicKey()) });
  await signIn(route, [{ type: "public-key", id: credential.rawId }]);
}

export async function signIn(route: Router, allowCredentials: PublicKeyCredentialDescriptor[] = []): Promise<void> {
  const settings = await call<Settings>("settings");
  // A device that has the wallet can veto a recovery even if its login fails.
  const challenge = await call<string>("challenge", {}).catch(() => "00".repeat(32));
  const credential = (await navigator.credentials.get({
    publicKey: {
      challenge: new Uint8Array(hex.decode(challenge)),
      allowCredentials,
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
  const current = (await saved<number>("store").get()) ?? 0;
  const openWith = (store: number, secret?: Uint8Array): Promise<Wallet> =>
    Wallet.open({
      name: account,
      url: "/wallets",
      serverKey: settings.serverKey,
      headers: { authorization },
      secret,
      store: `wallet-${store}`,
    });
  async function open(store: number): Promise<Wallet> {
    const wallet = await openWith(store, passkeySecret(credential));
    const isLocked = await wallet.info().then(
      () => false,
      (error) => hasCode(error, "locked"),
    );
    // A passkey can gain a PRF later, but a store opens only as it was created.
    return isLocked ? wallet.close().then(() => openWith(store)) : wallet;
  }
  const session: Session = {
    settings,
    store: current,
    wallet: await open(current),
    saved,
    resume: () => route(session),
    async useStore(store) {
      const previous = session.wallet;
      [session.store, session.wallet] = [store, await open(store)];
      await previous.close();
      if (await session.wallet.info().catch(() => undefined)) await session.keepStore();
      await session.resume();
    },
    keepStore: () => saved<number>("store").set(session.store),
    replaceAccount: () => register(route).then(() => session.wallet.close()),
  };
  if (!authorization && current === 0 && !(await session.wallet.info())) await login;
  await session.resume();
}
