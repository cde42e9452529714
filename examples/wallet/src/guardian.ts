// A guardian's page. The backend stores the guardian's seed and cards, which only the guardian's own passkey decrypts.

import { decryptGuardianData, encryptGuardianData, type GuardianData, GuardianKey } from "quorate-wallet";
import { UserError } from "./errors.js";
import { createPasskey, type Login, newAccount, request, signIn } from "./login.js";
import { type GuardianTask, isPartOf, isSameCopy, pack, unpack } from "./messages.js";
import { copyable, field, form, panel, show, text } from "./ui.js";

interface StoredData extends GuardianData {
  encrypted: string | undefined;
}

/** Returns the guardian's data. A new guardian's seed is stored before anybody sees its public key. */
async function load(login: Login): Promise<StoredData> {
  const { text: encrypted } = await login.call<{ text?: string }>("/api/guardian-data");
  if (encrypted) return { ...(await decryptGuardianData(login.secret, encrypted)), encrypted };
  await store(login, { seed: crypto.getRandomValues(new Uint8Array(32)), cards: [], encrypted });
  return load(login);
}

/** Fails if the data has changed since it was loaded. */
async function store(login: Login, data: StoredData): Promise<void> {
  const text = await encryptGuardianData(login.secret, data);
  await login.call("/api/guardian-data", { previous: data.encrypted, text });
}

function showOverview(key: GuardianKey, { cards }: GuardianData): void {
  const kept = cards.map(({ owner = "", card, guardians }) =>
    panel(
      owner,
      text("If they are recovering their wallet, send them this."),
      copyable("Card", pack("card", { card, guardians, from: key.guardian.did })),
    ),
  );
  const contact = copyable("Contact", pack("contact", key.guardian));
  show("You are a guardian", ...kept, panel("Your contact", text("Send this to whoever asked you."), contact));
}

function showReply(owner: string, reply: string): void {
  show(`Send this to ${owner}`, copyable("Reply", reply));
}

/** A card belongs to the person who first sent it. */
function showRehearsal(login: Login, key: GuardianKey, data: GuardianData, task: GuardianTask): void {
  const { card, guardians, payload } = task;
  if (!guardians.members.some((it) => it.did === key.guardian.did))
    throw new UserError("This link is for other guardians. Choose the passkey whose contact you sent.");
  const kept = data.cards.find((it) => it.card === card);
  const content = [
    text(`Confirm only if ${kept?.owner ?? "the wallet's owner"} sent you this link directly.`),
    kept && !isSameCopy(kept, task) ? text("It changes the wallet's guardians, so call them first.") : "",
    kept ? "" : field("Who sent it?", { name: `${card}/owner`, maxLength: 60 }),
  ];
  show(
    "Keep a wallet's card",
    form("Confirm", content, async (name) => {
      const [owner, reply] = [kept?.owner ?? name, await key.rehearse(card, payload, guardians)];
      const current = await load(login);
      if (current.cards.some((it) => it.card === card && it.owner !== owner))
        throw new UserError("Another tab has kept this card under another name. Reload the page.");
      const cards = [...current.cards.filter((it) => it.card !== card), { owner, card, guardians }];
      await store(login, { ...current, cards });
      showReply(owner, reply);
    }),
  );
}

/** In a recovery, only the guardian's own card counts. Its list may lose the guardians that were removed since. */
function showRecovery(key: GuardianKey, data: GuardianData, { step, payload, ...task }: GuardianTask): void {
  const kept = data.cards.find((it) => it.card === task.card);
  if (!kept) throw new UserError("This passkey does not know the wallet. Choose the one with which you confirmed it.");
  const { owner = "", card } = kept;
  const guardians = isPartOf(task.guardians, kept.guardians) ? task.guardians : kept.guardians;
  const isShorter = guardians.members.length < kept.guardians.members.length;
  show(
    "Help with a recovery",
    text(`Call ${owner} and ask for the code. Do not accept it in a message: this moves their wallet.`),
    isShorter ? text("It leaves out a guardian on your card. Ask whether they have removed one.") : "",
    form("Approve", [field("Code", { name: `${payload.slice(-32)}/code` })], async (code) => {
      const reply = step === "approve" ? key.approve(card, payload, code, guardians) : key.release(card, payload, code);
      showReply(owner, await reply);
    }),
  );
}

export function showGuardian(fragment: string): void {
  const task = fragment === "#guardian" ? undefined : unpack("link", fragment);
  // The package ignores white space, so one card could otherwise pass for two.
  if (task) task.card = task.card.replace(/[^\w-]/g, "");

  async function open(login: Login): Promise<void> {
    const data = await load(login);
    const key = await GuardianKey.open(data.seed);
    if (!task) showOverview(key, data);
    else if (task.step === "rehearse") showRehearsal(login, key, data, task);
    else showRecovery(key, data, task);
  }
  const join = form("Become a guardian", [field("Your name", { name: "guardian-name", maxLength: 60 })], (name) =>
    createPasskey(newAccount("guardian"), `Guardian ${name}`, (body) => request("/api/register", body)).then(open),
  );
  show(
    task ? "Someone asks you as their guardian" : "Be a guardian",
    text("A guardian helps someone recover their wallet, and cannot pay from it. A separate passkey keeps your key."),
    form("Sign in as a guardian", [], () => signIn("guardian").then(open), task ? "" : "secondary"),
    task ? "" : panel("New here?", join),
  );
}
