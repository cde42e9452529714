-- The tables of the books. Like `additions.sql`, this runs at every start.

-- A rotation shows every address to the providers, so a journal of an earlier release must choose.
CREATE TABLE IF NOT EXISTS rotation_default AS SELECT NOT EXISTS (SELECT 1 FROM follower) AS is_on;

-- A block that an endpoint reports, until the ledger has a final block at that height.
CREATE TABLE IF NOT EXISTS reported_block (
    follower INTEGER NOT NULL, height INTEGER NOT NULL, hash TEXT NOT NULL, parent TEXT NOT NULL,
    parent_height INTEGER NOT NULL, time_ms INTEGER NOT NULL, content TEXT NOT NULL,
    PRIMARY KEY (follower, height)
) STRICT;
-- The movements up to the height `last` are evaluated. Those blocks are read again for the books alone.
CREATE TABLE IF NOT EXISTS replay (chain TEXT PRIMARY KEY, last INTEGER NOT NULL) STRICT, WITHOUT ROWID;
-- The sightings of deposits that cannot be spent. They do not count towards a confirmation.
CREATE TABLE IF NOT EXISTS held_sighting (
    movement BLOB NOT NULL, follower INTEGER NOT NULL, PRIMARY KEY (movement, follower)
) STRICT, WITHOUT ROWID;

-- A chain's ledger has the blocks after `opened` up to `tip`, and is final up to `final`.
CREATE TABLE IF NOT EXISTS ledger (
    chain TEXT PRIMARY KEY, opened INTEGER NOT NULL, opened_ms INTEGER NOT NULL,
    tip INTEGER NOT NULL, final INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS ledger_block (
    chain TEXT NOT NULL, height INTEGER NOT NULL, hash TEXT NOT NULL, time_ms INTEGER NOT NULL,
    PRIMARY KEY (chain, height)
) STRICT, WITHOUT ROWID;
-- The ledger's block at `height` is no child of the final one before it, so the chain has replaced that one.
CREATE TABLE IF NOT EXISTS finality_breach (
    chain TEXT NOT NULL, height INTEGER NOT NULL, PRIMARY KEY (chain, height)
) STRICT, WITHOUT ROWID;
-- `skip_to_block` has left out the blocks from `height` on, so a replacement of the earlier ones went unnoticed.
CREATE TABLE IF NOT EXISTS skip (
    chain TEXT NOT NULL, height INTEGER NOT NULL, PRIMARY KEY (chain, height)
) STRICT, WITHOUT ROWID;
-- Rows up to `height` were taken from pages, so a replacement of those blocks may have been forgotten.
CREATE TABLE IF NOT EXISTS recovery (
    chain TEXT PRIMARY KEY, height INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- A row is `provisional` until the block `anchor` is final, then `final`, and `paged` once a page
-- has it. `amount` is its effect on balance readings. A paged row keeps its `body` only if a later
-- row may reverse it, at the height `matures` or after a new search at `retry_ms`, or if it has a
-- block's hash.
CREATE TABLE IF NOT EXISTS entry (
    number INTEGER PRIMARY KEY AUTOINCREMENT, id BLOB NOT NULL UNIQUE, chain TEXT NOT NULL,
    address TEXT NOT NULL, asset TEXT NOT NULL, kind TEXT NOT NULL, block INTEGER NOT NULL,
    anchor INTEGER NOT NULL, amount TEXT NOT NULL, state TEXT NOT NULL, body TEXT,
    announcement TEXT, matures INTEGER, retry_ms INTEGER, retries INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE INDEX IF NOT EXISTS entries_by_holding ON entry (chain, address, asset, block);
CREATE INDEX IF NOT EXISTS corrections ON entry (chain, address, asset, anchor)
    WHERE kind IN ('opening', 'adjustment', 'unexplained');
CREATE INDEX IF NOT EXISTS contract_deposits ON entry (chain, address, asset, block)
    WHERE body ->> 'block_hash' NOT NULL;
CREATE INDEX IF NOT EXISTS provisional_entries ON entry (chain, anchor) WHERE state = 'provisional';
CREATE INDEX IF NOT EXISTS final_entries ON entry (number) WHERE state = 'final';
CREATE INDEX IF NOT EXISTS immature_entries ON entry (chain, matures) WHERE matures NOT NULL;
CREATE INDEX IF NOT EXISTS retried_entries ON entry (chain, retry_ms) WHERE retry_ms NOT NULL;
-- The sum of a holding's entries. `is_read` tells whether it was ever compared with the chain; if
-- it is null, the rotation tells.
CREATE TABLE IF NOT EXISTS balance (
    chain TEXT NOT NULL, address TEXT NOT NULL, asset TEXT NOT NULL, amount TEXT NOT NULL,
    is_read INTEGER, PRIMARY KEY (chain, address, asset)
) STRICT, WITHOUT ROWID;

-- A range's positions below `derived`, or a token, came into the books after `height`.
CREATE TABLE IF NOT EXISTS range_start (
    range_id INTEGER NOT NULL, derived INTEGER NOT NULL, first INTEGER NOT NULL,
    height INTEGER NOT NULL, PRIMARY KEY (range_id, derived)
) STRICT, WITHOUT ROWID;
-- The highest watched deposit index of each wallet, for the pages.
CREATE TABLE IF NOT EXISTS watched_range (
    chain TEXT NOT NULL, wallet TEXT NOT NULL, highest INTEGER NOT NULL, PRIMARY KEY (chain, wallet)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS token_start (
    chain TEXT NOT NULL, asset TEXT NOT NULL, height INTEGER NOT NULL, PRIMARY KEY (chain, asset)
) STRICT, WITHOUT ROWID;

-- The holdings to compare with the chain at `height` or later.
CREATE TABLE IF NOT EXISTS due_check (
    chain TEXT NOT NULL, address TEXT NOT NULL, asset TEXT NOT NULL, height INTEGER NOT NULL,
    is_mention INTEGER NOT NULL, due_ms INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (chain, address, asset, height)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS checks_by_time ON due_check (chain, due_ms, height);
-- The passes over all addresses, for the coin or for the tokens. The latest began at the height
-- `start`, and has reached the address `cursor` unless that is null. `covered` is the start of the
-- last complete pass. The one from `pending` to `pending_end` counts as `reconciled` once it is final.
CREATE TABLE IF NOT EXISTS rotation (
    chain TEXT NOT NULL, is_coin INTEGER NOT NULL, start INTEGER NOT NULL DEFAULT 0,
    started_ms INTEGER NOT NULL DEFAULT 0, scan INTEGER NOT NULL DEFAULT 0, cursor TEXT,
    covered INTEGER NOT NULL DEFAULT 0, pending INTEGER, pending_end INTEGER, reconciled INTEGER,
    PRIMARY KEY (chain, is_coin)
) STRICT, WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS page (number INTEGER PRIMARY KEY, hash BLOB NOT NULL, content BLOB NOT NULL) STRICT;
CREATE TABLE IF NOT EXISTS paged_key (wallet TEXT PRIMARY KEY, key BLOB NOT NULL) STRICT, WITHOUT ROWID;

-- The alerts about withdrawals that only reconciliation has found. They have no `movement`.
CREATE TABLE IF NOT EXISTS unverified_withdrawal (chain TEXT NOT NULL, alerted_ms INTEGER NOT NULL) STRICT;
