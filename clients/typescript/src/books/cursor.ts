// A reader's position in the books, as the text that all three clients share.

import { matches } from "../codec.js";
import { malformed } from "../errors.js";

/** A page is a checkpoint if its number is a multiple of this, or if it is the floor. */
const CHECKPOINT_INTERVAL = 256;
/** The last page read, and two checkpoints. */
const MAX_POSITIONS = 3;
const CURSOR = /^[12]\.[0-9a-f]{32}\.(0|[1-9]\d{0,14})(\.(0|[1-9]\d{0,14})-[0-9a-f]{64}){1,3}$/;

/** A page that the reader has verified. */
export interface PagePosition {
  number: number;
  hash: string;
  /** Whether it has a deposit from a contract, so that the reader must not go back beyond it. */
  isFloor: boolean;
}

export interface BooksCursor {
  book: string;
  issuedMs: number;
  /** The last page read, then the checkpoints to which the reader can go back after a fork, newest first. */
  positions: PagePosition[];
}

export function parseCursor(text: string): BooksCursor {
  const [form, book = "", issuedMs, ...fields] = matches(text, CURSOR) ? text.split(".") : [];
  const positions = fields.map((field, at) => ({
    number: Number.parseInt(field, 10),
    hash: field.slice(-64),
    isFloor: form === "2" && at === fields.length - 1,
  }));
  const isOrdered = positions.slice(1).every((it, at) => isCheckpoint(it) && it.number < (positions[at]?.number ?? 0));
  if (!book || !isOrdered) throw malformed("cursor", "must be a batch's cursor, unchanged");
  return { book, issuedMs: Number(issuedMs), positions };
}

export function formatCursor({ book, issuedMs, positions }: BooksCursor): string {
  const form = positions.at(-1)?.isFloor ? 2 : 1;
  return [form, book, issuedMs, ...positions.map(({ number, hash }) => `${number}-${hash}`)].join(".");
}

/** Returns the positions after reading one more page. */
export function advance(positions: PagePosition[], { number, hash, isFloor }: PagePosition): PagePosition[] {
  const kept = [{ number, hash, isFloor }, ...(isFloor ? [] : positions.filter(isCheckpoint))];
  const floor = kept.at(-1)?.isFloor ? kept.splice(-1) : [];
  return [...kept.slice(0, MAX_POSITIONS - floor.length), ...floor];
}

function isCheckpoint({ number, isFloor }: PagePosition): boolean {
  return isFloor || number % CHECKPOINT_INTERVAL === 0;
}
