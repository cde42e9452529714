// The pins file: the nodes, wallets and watcher keys that a threshold of nodes confirmed.

import { matches } from "./codec.js";
import { decoding, ensure, FixError } from "./errors.js";
import type { components } from "./schema.js";

export const COMMAND = "quorate wallet pins --out pins.json";
export const MAX_NODES = 32;
const HEX_32 = /^[0-9a-f]{64}$/;

type WalletChildren = components["schemas"]["WalletChildren"];

/** The values on which a wallet's addresses depend. `public_key` and `chain_code` are those at `path`. */
export interface WalletPin {
  readonly chain: string;
  readonly key_id: string;
  readonly scheme: string;
  readonly path: readonly number[];
  readonly address: string;
  readonly public_key: string;
  readonly chain_code: string;
  readonly children?: WalletChildren | null;
  readonly suffixed_children?: WalletChildren | null;
}

/** Returns the range of a wallet's deposit addresses, from whichever field has it. */
export function childrenOf(wallet: Pick<WalletPin, "children" | "suffixed_children">): WalletChildren | undefined {
  return wallet.suffixed_children ?? wallet.children ?? undefined;
}

/** The file that `quorate wallet pins` writes, parsed as JSON. */
export interface Pins {
  readonly format: number;
  readonly cluster_id: string;
  /** How many of `nodes` must prove that a transfer is `void` or `failed`. */
  readonly threshold: number;
  /** The identity keys of the nodes that are not retired. */
  readonly nodes: readonly string[];
  readonly wallets: Readonly<Record<string, WalletPin>>;
  /** The keys to pass to `readBooks`. */
  readonly watcher_keys: readonly string[];
}

/** Validates pins, and returns a copy that the caller cannot change. */
export function checkPins(given: Pins): Pins {
  return decoding(
    () => {
      const pins = structuredClone(given);
      const { nodes, threshold } = pins;
      ensure(pins.format === 1 && typeof pins.cluster_id === "string", "their format is unknown");
      ensure(
        [...nodes, ...pins.watcher_keys].every((key) => matches(key, HEX_32)),
        "a key is not 64 hexadecimal digits",
      );
      ensure(new Set(nodes).size === nodes.length && nodes.length <= MAX_NODES, "the list of nodes is invalid");
      ensure(Number.isInteger(threshold) && threshold >= 2 && threshold <= nodes.length, "the threshold is invalid");
      ensure(Object.values(pins.wallets).every(isWalletPin), "a wallet is incomplete");
      return pins;
    },
    (why) => notPinned(`the pins are invalid: ${why}`),
  );
}

function isWalletPin(pin: WalletPin): boolean {
  const { chain, key_id, scheme, path, address, public_key, chain_code } = pin;
  const children = childrenOf(pin);
  const numbers = [...path];
  if (children) numbers.push(...children.parent_path, children.first, children.last, ...(children.suffix ?? []));
  const texts = [chain, key_id, scheme, address, public_key, chain_code];
  return texts.every((text) => typeof text === "string") && numbers.every(Number.isInteger);
}

export function notPinned(what: string): FixError {
  const message = `${what}; run \`${COMMAND}\`, and create the client with pins: loadPins("pins.json")`;
  return new FixError("not_pinned", message, { field: "pins" });
}
