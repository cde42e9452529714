// An owner's common steps, for tests that each have a wallet of their own.

import { randomUUID } from "node:crypto";
import type { TestContext } from "node:test";
import { Person } from "./person.js";
import { browser, serverUrl, url } from "./site.js";

export const WALLET_REQUESTS = `${serverUrl}/v1/wallets/**`;

export interface Owner {
  email: string;
  recoveryKey: string;
}

export async function newPerson(t: TestContext, hasPrf = true): Promise<Person> {
  const person = await Person.at(browser, url, hasPrf);
  t.after(() => person.page.close());
  return person;
}

export async function saveRecoveryKey(person: Person): Promise<string> {
  const recoveryKey = await person.copy("Your recovery key");
  await person.submit("Open my wallet", recoveryKey);
  await person.submit("Get test ETH");
  await person.sees("5 ETH");
  return recoveryKey;
}

export async function createWallet(person: Person): Promise<Owner> {
  const email = `${randomUUID()}@example.org`;
  await person.submit("Create a wallet", email);
  return { email, recoveryKey: await saveRecoveryKey(person) };
}

export async function startRecovery(t: TestContext, { email, recoveryKey }: Owner): Promise<void> {
  const other = await newPerson(t);
  await other.replaceLostPasskey(email);
  await other.submit("Use my recovery key", recoveryKey);
  await other.sees("Your recovery has started");
}

/** Opens the wallet in another profile or tab, with the same passkey. */
export async function syncTo(other: Person, owner: Person): Promise<void> {
  other.passkey = owner.passkey;
  await other.signInAgain();
}
