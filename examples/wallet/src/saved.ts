import { STORAGE_FAILED, UserError } from "./errors.js";

const TABLE = "values";

/**
 * A value that all tabs share. A finished write is on disk, so it survives a crash of the browser. `localStorage` gives
 * no such guarantee: it flushes seconds later.
 */
export class Saved<T> {
  constructor(readonly key: string) {}

  get(): Promise<T | undefined> {
    return transact("readonly", (table) => table.get(this.key));
  }

  async set(value: T | undefined): Promise<void> {
    await transact("readwrite", (table) => table.put(value, this.key));
  }

  /** Runs `action` on the current value, while no other tab runs one. */
  async lock<R>(action: (value: T | undefined) => Promise<R>): Promise<R> {
    return await navigator.locks.request(this.key, async () => action(await this.get()));
  }

  update(change: (value: T | undefined) => T | undefined): Promise<void> {
    return this.lock((value) => this.set(change(value)));
  }
}

async function transact<R>(mode: IDBTransactionMode, use: (table: IDBObjectStore) => IDBRequest<R>): Promise<R> {
  const database = await new Promise<IDBDatabase>((resolve, reject) => {
    const request = indexedDB.open("example-wallet");
    request.onupgradeneeded = () => request.result.createObjectStore(TABLE);
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(new UserError(STORAGE_FAILED));
  });
  return new Promise<R>((resolve, reject) => {
    const transaction = database.transaction(TABLE, mode, { durability: "strict" });
    const request = use(transaction.objectStore(TABLE));
    transaction.oncomplete = () => resolve(request.result);
    transaction.onabort = () => reject(new UserError(STORAGE_FAILED));
  }).finally(() => database.close());
}
