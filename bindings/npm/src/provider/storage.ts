import { IndexedDbSlot } from "../browser/slot.js";
import type { SealedSnapshot, Slot } from "../worker/store.js";

const DATABASE = "quorate-wallet-provider";

/** In a browser, the slot is shared by all tabs and survives a reload. Elsewhere, it is in memory. */
export function openSlot(key: string): Slot {
  if (globalThis.indexedDB) return new IndexedDbSlot(DATABASE, key);

  let stored: SealedSnapshot | undefined;
  let queue: Promise<unknown> = Promise.resolve();
  return {
    read: async () => stored,
    async swap(next) {
      stored = next;
      return true;
    },
    exclusively(operation) {
      const result = queue.then(operation);
      queue = result.catch(() => {});
      return result;
    },
  };
}
