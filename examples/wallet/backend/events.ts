// Receives the wallet server's signed events, and tells the owner of those that can mean a theft.

import express, { type Router } from "express";
import { WebhookAsymmetric } from "standardwebhooks";
import { Refusal, sendMail } from "./accounts.js";

export const ENDPOINT_ID = "example-wallet";

const MAILS = new Map([
  ["recovery.requested", "A recovery or a change of guardians has started. If this is not you, sign in and cancel it."],
  [
    "recovery.vetoed",
    "A recovery or a change of guardians was cancelled. If you did not start it, somebody can try again. " +
      "Change your mail's password, shut out a stolen device, and then send your funds to a new wallet.",
  ],
  [
    "wallet.copy_fetched",
    "A device has asked for your wallet. Devices do that at their first sign-in, and after a change of passkey or " +
      "guardians. If that does not explain it, shut out a stolen device.",
  ],
]);

interface WalletEvent {
  type: string;
  data: { name: string };
}

export function eventRoutes(webhookKey: string): Router {
  const verifier = new WebhookAsymmetric(ENDPOINT_ID, [webhookKey]);
  return express.Router().post("/events", express.raw({ type: "*/*", limit: "1mb" }), (request, response) => {
    let event: WalletEvent;
    try {
      event = verifier.verify(request.body, request.headers as Record<string, string>) as WalletEvent;
    } catch {
      throw new Refusal(401, "The event's signature is invalid. Check the webhook key and the clock.");
    }

    // A recovery starts only after this answer, so a product first puts the mail into a durable queue.
    const text = MAILS.get(event.type);
    if (text) sendMail(event.data.name, text);
    response.sendStatus(204);
  });
}
