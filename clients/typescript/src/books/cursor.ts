// A reader's position in the books, as the text that all three clients share.

import { matches } from "../codec.js";
import { malformed } from "../errors.js";

/** A page whose number is a multiple of this is a checkpoint. */
const CHECKPOINT_INTERVAL = 256;
/** The last page read, and two checkpoints. */
const MAX_POSITIONS = 3;
const CURSOR = /^1\.[0-9a-f]{32}\.(0|[1-9]\d{0,14})(\.(0|[1-9]\d{0,14})-[0-9a-f]{64}){1,3}$/;

/** A page that the reader has verified. */
export interface PagePosition {
  number: number;
  hash: string;
}

export interface BooksCursor {
  book: string;
  issuedMs: number;
  /** The last page read, then the checkpoints to which the reader can go back after a fork, newest first. */
  positions: PagePosition[];
}

export function parseCursor(text: string): BooksCursor {
  const [, book = "", issuedMs, ...fields] = matches(text, CURSOR) ? text.split(".") : [];
  const positions = fields.map((field) => ({ number: Number.parseInt(field, 10), hash: field.slice(-64) }));
  const isOrdered = positions.slice(1).every((it, at) => isCheckpoint(it) && it.number < (positions[at]?.number ?? 0));
  if (!book || !isOrdered) throw malformed("cursor", "must be a batch's cursor, unchanged");
  return { book, issuedMs: Number(issuedMs), positions };
}

export function formatCursor({ book, issuedMs, positions }: BooksCursor): string {
  return [1, book, issuedMs, ...positions.map(({ number, hash }) => `${number}-${hash}`)].join(".");
}

/** Returns the positions after reading one more page. */
export function advance(positions: PagePosition[], { number, hash }: PagePosition): PagePosition[] {
  return [{ number, hash }, ...positions.filter(isCheckpoint)].slice(0, MAX_POSITIONS);
}

function isCheckpoint({ number }: PagePosition): boolean {
  return number % CHECKPOINT_INTERVAL === 0;
}
