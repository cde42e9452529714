// Node-only support for pins files and custom TLS certificates.

import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { Agent, type AgentOptions, request } from "node:https";
import { Readable } from "node:stream";
import { createSecureContext } from "node:tls";
import { decoding, malformed } from "./errors.js";
import type { Fetch } from "./http.js";
import { checkPins, notPinned, type Pins } from "./pins.js";

/** Reads the file that `quorate wallet pins` writes. */
export function loadPins(path: string): Pins {
  const parsed = decoding(
    () => JSON.parse(readFileSync(path, "utf8")),
    (why) => notPinned(`cannot load the pins from ${path}: ${why}`),
  );
  return checkPins(parsed);
}

/**
 * A `fetch` that trusts the CA certificate `ca` and presents the certificate `cert` with its `key`, if they are given.
 */
export function fetchWithTls(tls: AgentOptions): Fetch {
  const secureContext = decoding(
    () => createSecureContext(tls),
    (why) => malformed("tls", `cannot be used: ${why}`),
  );
  const agent = new Agent({ keepAlive: true, secureContext, ...tls });
  return async (url, { method, headers, body, signal }) => {
    if (!url.startsWith("https:")) throw malformed("url", "must be https where certificates are given");
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      request(url, { agent, method, headers, signal }, resolve).on("error", reject).end(body);
    });
    try {
      const said = Object.entries(answer.headers).map(([name, value]): [string, string] => [name, `${value}`]);
      return new Response(Readable.toWeb(answer), { status: answer.statusCode, headers: said });
    } catch (error) {
      answer.destroy();
      throw error;
    }
  };
}
