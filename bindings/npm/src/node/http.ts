// Node's `fetch` takes about as long as all the cryptography of an Ed25519 signature.

import type { IncomingMessage, RequestOptions } from "node:http";
import { urlToHttpOptions } from "node:url";
import { FetchClient, type HttpClient, type HttpReply } from "../worker/http.js";

/** Some firewalls refuse a request without the headers that `fetch` adds. Signed bodies do not compress. */
const DEFAULT_HEADERS = Object.entries({ accept: "*/*", "accept-encoding": "identity", "user-agent": "node" });
/** A login cannot change a request's destination or framing. */
const RESERVED_HEADER = /^(host|content-length|transfer-encoding)$/i;
/** The request's timeout does not cover decompression, so a reply cannot ask for more of it. */
const MAX_CODINGS = 5;

/** Call it before anything loads undici, which then sets a default dispatcher. */
export function httpClient(url: string): HttpClient {
  // Only `fetch` uses the dispatcher that `NODE_USE_ENV_PROXY` or the worker's script has set.
  const symbols = Object.getOwnPropertySymbols(globalThis);
  const hasDispatcher = symbols.some((it) => it.description?.startsWith("undici.globalDispatcher"));
  // Deno and Bun emulate `node:http`, and have a native `fetch`.
  const isNative = !("Deno" in globalThis || "Bun" in globalThis);
  return isNative && !hasDispatcher ? new NodeClient(url) : new FetchClient(url, undefined);
}

/** Uses the worker's global agent, which keeps an idle connection for a few seconds. */
export class NodeClient implements HttpClient {
  headers: Record<string, string> = {};
  readonly #host: string;
  readonly #basePath: string;
  readonly #options: RequestOptions;
  readonly #request: typeof import("node:http").request;

  constructor(text: string) {
    const url = new URL(text);
    const { protocol, hostname, port } = urlToHttpOptions(url);
    this.#host = url.host;
    this.#basePath = text.slice(url.origin.length);
    this.#options = { method: "POST", protocol, hostname, port };
    // An `import` of `node:http` loads undici.
    this.#request = process.getBuiltinModule(protocol === "https:" ? "node:https" : "node:http").request;
  }

  async post(path: string, body: Uint8Array, timeoutMs: number, maxBytes: number): Promise<HttpReply> {
    const options = { ...this.#options, path: this.#basePath + path, headers: this.#rawHeaders(body.length) };
    const [response, bytes] = await new Promise<[IncomingMessage, Buffer]>((resolve, reject) => {
      const call = this.#request(options);
      const timer = setTimeout(() => fail(new Error("timed out")), timeoutMs);
      function fail(error: NodeJS.ErrnoException): void {
        clearTimeout(timer);
        call.destroy();
        // If all addresses of a host refuse the connection, the error has only a code.
        reject(new Error(error.message || error.code));
      }

      call.on("error", fail).on("upgrade", (_, socket) => {
        socket.destroy();
        fail(new Error("the server switched protocols"));
      });
      call.on("response", (response) => {
        const chunks: Buffer[] = [];
        let length = 0;
        response.on("error", fail).on("data", (chunk: Buffer) => {
          length += chunk.length;
          if (length > maxBytes) fail(new Error(`the reply has over ${maxBytes} bytes`));
          else chunks.push(chunk);
        });
        response.on("end", () => {
          clearTimeout(timer);
          resolve([response, Buffer.concat(chunks)]);
        });
      });
      call.end(body);
    });

    // A proxy can compress a reply unasked.
    const codings = (bytes.length > 0 && response.headers["content-encoding"]?.split(",")) || [];
    if (codings.length > MAX_CODINGS) throw new Error(`the reply has over ${MAX_CODINGS} content codings`);
    const content = codings.reduceRight((rest, it) => decompress(rest, it.trim().toLowerCase(), maxBytes), bytes);
    return [response.statusCode ?? 0, content];
  }

  /** Returns names and values in turn, which Node sends without another copy. */
  #rawHeaders(length: number): string[] {
    const login = Object.entries(this.headers).filter(([name]) => !RESERVED_HEADER.test(name));
    const defaults = DEFAULT_HEADERS.filter(([name]) => !login.some(([other]) => other.toLowerCase() === name));
    return ["host", this.#host, "content-length", String(length)].concat(...login, ...defaults);
  }
}

/** As in `fetch`, an unknown coding leaves the bytes as they are. */
function decompress(bytes: Buffer, coding: string, maxOutputLength: number): Buffer {
  const zlib = process.getBuiltinModule("node:zlib");
  switch (coding) {
    case "gzip":
    case "x-gzip":
      return zlib.gunzipSync(bytes, { maxOutputLength });
    case "deflate": {
      // Some servers leave out the header of RFC 1950, whose low four bits are 8.
      const hasHeader = (bytes.readUInt8() & 0x0f) === 8;
      return (hasHeader ? zlib.inflateSync : zlib.inflateRawSync)(bytes, { maxOutputLength });
    }
    case "br":
      return zlib.brotliDecompressSync(bytes, { maxOutputLength });
    default:
      return bytes;
  }
}
