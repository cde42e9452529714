// The pages, and the API that they call.

import express, { type ErrorRequestHandler, type Router } from "express";
import type { Settings } from "../src/session.js";
import { accountRoutes, Refusal, signedIn } from "./accounts.js";

export function siteRoutes(origin: string, settings: Settings): Router {
  const policy = [
    "default-src 'self'; script-src 'self' 'wasm-unsafe-eval'; img-src 'self' data:",
    `connect-src 'self' ${settings.serverUrl} ${settings.rpcUrl}`,
    "frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
  ].join("; ");

  const routes = express.Router();
  routes.use(express.static("dist", { setHeaders: (it) => it.setHeader("content-security-policy", policy) }));
  routes.use("/api", express.json({ limit: "100kb" }), accountRoutes(origin));
  routes.get("/api/settings", (_, response) => {
    response.json(settings);
  });
  routes.get("/api/guardian-data", (request, response) => {
    response.json({ text: signedIn(request, "guardian").account.guardianData });
  });
  routes.post("/api/guardian-data", (request, response) => {
    const [{ account }, { previous, text }] = [signedIn(request, "guardian"), request.body];
    if (typeof text !== "string") throw new Refusal(400, "The guardian's data is not a text. Reload the page.");
    // Otherwise one of two tabs could overwrite the other's seed or card.
    if (previous !== account.guardianData) throw new Refusal(409, "Another tab saved at the same time. Try again.");
    account.guardianData = text;
    response.json({});
  });
  return routes;
}

export const answerError: ErrorRequestHandler = (error, _request, response, _next) => {
  const { status, message } = error instanceof Refusal ? error : new Refusal(400, "Invalid request. Reload the page.");
  response.status(status).json({ refusal: message });
};
