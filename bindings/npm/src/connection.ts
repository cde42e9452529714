import { spawn } from "#spawn";
import { WalletError } from "./error.js";
import type { WorkerRequest, WorkerResponse } from "./messages.js";

/** The page's end of one worker. Every call settles, also if the worker fails. */
export class WorkerConnection {
  readonly #waiting: { resolve(value: unknown): void; reject(error: WalletError): void }[] = [];
  readonly #worker = spawn((response) => this.#receive(response));
  #ended: WalletError | undefined;

  static async open(request: WorkerRequest): Promise<WorkerConnection> {
    const connection = new WorkerConnection();
    try {
      await connection.call(request);
      return connection;
    } catch (error) {
      await connection.close();
      throw error;
    }
  }

  async call<T>(request: WorkerRequest): Promise<T> {
    if (this.#ended) throw this.#ended;
    try {
      this.#worker.post(request);
    } catch {
      throw new WalletError(
        "invalidArgument",
        "an argument cannot be copied to the worker; pass plain data, not a proxy",
      );
    }
    this.#worker.setBusy?.(true);
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** Lets the earlier calls finish, so that the worker can wipe its secrets. */
  async close(): Promise<void> {
    await this.call({ kind: "close" }).catch(() => {});
  }

  #receive(response: WorkerResponse): void {
    if ("value" in response) {
      this.#waiting.shift()?.resolve(response.value);
    } else if (response.code !== "closed") {
      this.#waiting.shift()?.reject(new WalletError(response.code, response.reason));
    } else {
      this.#ended ??= new WalletError("closed", `the worker has stopped (${response.reason}); open a new one`);
      this.#worker.terminate();
      for (const call of this.#waiting.splice(0)) call.reject(this.#ended);
    }
    this.#worker.setBusy?.(this.#waiting.length > 0);
  }
}
