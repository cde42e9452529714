export type HttpReply = [status: number, body: Uint8Array];

/** Posts to one server. It verifies certificates, and follows no redirect. */
export interface HttpClient {
  /** The login of the running call. */
  headers: Record<string, string>;
  /** The limits cover the whole response. */
  post(path: string, body: Uint8Array<ArrayBuffer>, timeoutMs: number, maxBytes: number): Promise<HttpReply>;
}

export class FetchClient implements HttpClient {
  headers: Record<string, string> = {};

  constructor(
    private readonly url: string,
    private readonly credentials: RequestCredentials | undefined,
  ) {}

  async post(path: string, body: Uint8Array<ArrayBuffer>, timeoutMs: number, maxBytes: number): Promise<HttpReply> {
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(new Error("timed out")), timeoutMs);
    try {
      const options = { method: "POST", body, headers: this.headers, signal: controller.signal };
      const response = await fetch(this.url + path, { ...options, credentials: this.credentials, redirect: "manual" });
      const reader = response.body?.getReader();
      let [bytes, length] = [new Uint8Array(), 0];
      for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) {
        const end = length + chunk.value.length;
        if (end > maxBytes) {
          controller.abort();
          throw new Error(`the reply has over ${maxBytes} bytes`);
        }
        if (end > bytes.length) {
          const grown = new Uint8Array(2 * end);
          grown.set(bytes);
          bytes = grown;
        }
        bytes.set(chunk.value, length);
        length = end;
      }
      return [response.status, bytes.subarray(0, length)];
    } finally {
      clearTimeout(timer);
    }
  }
}
