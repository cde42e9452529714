// Wallet keys as reported by the service, and their locally derived addresses.

import { equalBytes } from "@noble/curves/utils.js";
import { abytes, bytesToHex, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { bitcoin } from "./chains/bitcoin.js";
import type { Assemble, Chain, WalletKey } from "./chains/chain.js";
import { ethereum } from "./chains/ethereum.js";
import { opaque } from "./chains/opaque.js";
import { solana } from "./chains/solana.js";
import { tron } from "./chains/tron.js";
import { identifier } from "./codec.js";
import { deriveChild } from "./derive.js";
import { decoding, ensure, FixError, malformed, StopError, wrongAnswer } from "./errors.js";
import { COMMAND, childrenOf, type WalletPin } from "./pins.js";
import type { components } from "./schema.js";
import { checkChild, parseSelector } from "./selector.js";

const CHAINS = new Map(Object.entries({ bitcoin, ethereum, opaque, solana, tron }));

export type WalletAnswer = components["schemas"]["Wallet"];

/** The parent key of a wallet's deposit addresses, and the indices that the wallet can spend from. */
export interface DepositKey extends WalletKey {
  readonly first: number;
  readonly last: number;
  /** The steps after the index, such as `[0, 0]` for `m/44/60/0-99999/0/0`. */
  readonly suffix?: readonly number[];
}

/** The `deposit_key` or `suffixed_deposit_key` of `quorate key address --json`. */
export interface PrintedDepositKey extends Omit<DepositKey, "publicKey" | "chainCode"> {
  readonly public_key: string;
  readonly chain_code: string;
}

/** A wallet of the active policy, or one of its deposit addresses. */
export interface Wallet extends WalletKey {
  readonly id: string;
  readonly keyId: string;
  /** Derived locally from the public key. */
  readonly address: string;
  /** The input of `depositAddress`, if the wallet has deposit addresses. */
  readonly depositKey?: DepositKey;
}

function chainOf(name: string): Chain {
  const chain = CHAINS.get(name.replace(/:.*/, ""));
  ensure(chain, `${name} is not known to this version of the library`);
  return chain;
}

export function readWallet(id: string, answer: WalletAnswer, pin?: WalletPin): Wallet {
  const { key, address } = answer;
  if (answer.id !== id) throw wrongAnswer(`it is about another wallet than ${id}`);
  if (!key || !address) throw new FixError("unknown", `wallet ${id} has no active key for its chain`);
  if (pin) checkPin(answer, key, pin);
  return decoding(
    () => {
      const own = {
        chain: identifier("chain", answer.chain),
        scheme: key.scheme,
        publicKey: hexToBytes(key.public_key),
        chainCode: abytes(hexToBytes(key.chain_code), 32),
      };
      ensure(chainOf(own.chain).address(own) === address, `${address} is not the address of its key`);
      return {
        ...own,
        ...readDepositKey(own, answer, pin),
        id,
        keyId: bytesToHex(abytes(hexToBytes(answer.key_id), 32)),
        address,
      };
    },
    (why) => wrongAnswer(`wallet ${id}: ${why}`),
  );
}

function checkPin(answer: WalletAnswer, key: components["schemas"]["WalletKey"], pin: WalletPin): void {
  // Each value comes from the place where it is used, because the answer can repeat a name elsewhere.
  const shown: Omit<WalletPin, "children" | "suffixed_children"> = {
    chain: answer.chain,
    key_id: answer.key_id,
    scheme: key.scheme,
    path: answer.path,
    address: answer.address ?? "",
    public_key: key.public_key,
    chain_code: key.chain_code,
  };
  const names = Object.keys(shown) as (keyof typeof shown)[];
  const changed: string[] = names.filter((name) => JSON.stringify(shown[name]) !== JSON.stringify(pin[name]));
  const [shownSteps, pinnedSteps] = [answer, pin]
    .map(childrenOf)
    .map((children) => children && JSON.stringify([children.parent_path, children.suffix ?? []]));
  if (shownSteps && pinnedSteps && shownSteps !== pinnedSteps) changed.push("children");
  if (changed.length > 0) {
    const advice = `if the policy has changed it, run \`${COMMAND}\`; otherwise investigate the coordinator`;
    throw new StopError("wrong_key", `wallet ${answer.id} differs from its pin in ${changed.join(", ")}; ${advice}`);
  }
}

function readDepositKey(own: WalletKey, answer: WalletAnswer, pin?: WalletPin): { depositKey?: DepositKey } {
  const { key, path } = answer;
  const children = childrenOf(answer);
  const bounds = childrenOf(pin ?? answer);
  if (!key || !children || !bounds) return {};
  const { chain, scheme } = own;
  const root = { publicKey: hexToBytes(key.root_public_key), chainCode: abytes(hexToBytes(key.root_chain_code), 32) };
  // This extends a pin on the wallet's key to the root key, and so to a range beside the wallet's path.
  const { publicKey, chainCode } = deriveChild(scheme, root, path);
  ensure(equalBytes(publicKey, own.publicKey) && equalBytes(chainCode, own.chainCode), "its root key is another key");
  // The coordinator can narrow the pinned range, as a later policy may have done, but not widen it.
  const first = Math.max(children.first, bounds.first);
  const last = Math.min(children.last, bounds.last);
  const parent = deriveChild(scheme, root, children.parent_path);
  return { depositKey: { chain, scheme, ...parent, first, last, suffix: [...(children.suffix ?? [])] } };
}

function depositChild(key: DepositKey, index: number): WalletKey & { address: string } {
  const { chain, scheme } = key;
  checkChild(key, index);
  return decoding(
    () => {
      const child = { chain, scheme, ...deriveChild(scheme, key, [index, ...(key.suffix ?? [])]) };
      return { ...child, address: chainOf(chain).address(child) };
    },
    (why) => malformed("deposit_key", `is invalid: ${why}`),
  );
}

/** Derives a deposit address locally. Throws for an index outside the wallet's range. */
export function depositAddress(key: DepositKey | PrintedDepositKey, index: number): string {
  if (!("public_key" in key)) return depositChild(key, index).address;
  const decoded = decoding(
    () => ({ ...key, publicKey: hexToBytes(key.public_key), chainCode: hexToBytes(key.chain_code) }),
    (why) => malformed("deposit_key", `is invalid: ${why}`),
  );
  return depositChild(decoded, index).address;
}

/** Returns a wallet as a selector sees it: with the key and address of the child that sends. */
export function selectWallet(wallet: Wallet, selector: string): Wallet {
  const { child, toChild } = parseSelector(selector);
  if (child === undefined && toChild === undefined) return wallet;
  const { depositKey } = wallet;
  if (!depositKey) throw new FixError("unknown", `wallet ${wallet.id} has no deposit addresses`);
  if (toChild !== undefined) checkChild(depositKey, toChild);
  return { ...wallet, ...(child === undefined ? {} : depositChild(depositKey, child)), id: selector };
}

export function plan(wallet: Wallet, raw: Uint8Array): Assemble {
  return chainOf(wallet.chain).plan(wallet, raw);
}

export function conflictKeys(wallet: Wallet, raw: Uint8Array): string[] {
  return chainOf(wallet.chain).conflictKeys(raw);
}

/** Returns the `rawTx` for signing a text: BIP 322, EIP-191 or Solana's off-chain message. */
export function textMessage(wallet: Wallet, text: string): Uint8Array {
  return decoding(
    () => chainOf(wallet.chain).message(utf8ToBytes(text)),
    (why) => malformed("text", `fits no message: ${why}`),
  );
}
