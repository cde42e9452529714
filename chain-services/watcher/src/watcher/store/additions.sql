-- The tables that a released journal may lack. This runs at every start, after `schema.sql` has run
-- once. Earlier releases ignore them, so they can still open the journal.

-- The endpoints whose stall was reported, and whose recovery was not.
CREATE TABLE IF NOT EXISTS stall (follower INTEGER PRIMARY KEY) STRICT;

-- The position and findings of an endpoint's search for an owner's approval events, as JSON.
CREATE TABLE IF NOT EXISTS approval_scan (
    follower INTEGER NOT NULL, owner BLOB NOT NULL, state TEXT NOT NULL,
    PRIMARY KEY (follower, owner)
) STRICT;

-- An endpoint has looked up the coins of all addresses up to this one, in the order of scan number
-- and address. Its latest call read them at `height`.
CREATE TABLE IF NOT EXISTS coin_scan (
    follower INTEGER PRIMARY KEY, scan INTEGER NOT NULL, address TEXT NOT NULL, height INTEGER NOT NULL
) STRICT;

-- The wallets whose addresses need a scan when they are watched again.
CREATE TABLE IF NOT EXISTS ignored_wallet (wallet TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;

-- The outflows whose verification needs the log of a node that the cluster file lacks.
CREATE TABLE IF NOT EXISTS unknown_signer (
    movement BLOB PRIMARY KEY, node INTEGER NOT NULL, seen_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
