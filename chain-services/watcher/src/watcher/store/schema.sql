-- The first `derived` addresses of a range are stored. None from position `used` on had a deposit.
-- While `needs_scan` is set, further addresses may have old coins and get the next `scan` number.
CREATE TABLE address_range (
    id INTEGER PRIMARY KEY, chain TEXT NOT NULL, name TEXT NOT NULL, key_id BLOB NOT NULL,
    is_change INTEGER NOT NULL, lookahead INTEGER NOT NULL,
    derived INTEGER NOT NULL DEFAULT 0, used INTEGER NOT NULL DEFAULT 0,
    needs_scan INTEGER NOT NULL DEFAULT 1, scan INTEGER NOT NULL DEFAULT 0, UNIQUE (chain, name)
) STRICT;
CREATE TABLE address (
    chain TEXT NOT NULL, address TEXT NOT NULL, account TEXT NOT NULL, range_id INTEGER NOT NULL,
    position INTEGER NOT NULL, scan INTEGER NOT NULL, PRIMARY KEY (chain, address)
) STRICT, WITHOUT ROWID;
CREATE TABLE wallet_key (wallet TEXT PRIMARY KEY, key BLOB NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE token (
    chain TEXT NOT NULL, asset TEXT NOT NULL, PRIMARY KEY (chain, asset)
) STRICT, WITHOUT ROWID;
-- The addresses that a sender of dust may imitate, by their first and last characters.
CREATE TABLE recipient (
    chain TEXT NOT NULL, appearance TEXT NOT NULL, address TEXT NOT NULL,
    PRIMARY KEY (chain, appearance, address)
) STRICT, WITHOUT ROWID;

-- One for each endpoint. `next` is null until it has answered.
CREATE TABLE follower (
    id INTEGER PRIMARY KEY, chain TEXT NOT NULL, endpoint TEXT NOT NULL, next INTEGER,
    head INTEGER NOT NULL DEFAULT 0, final INTEGER NOT NULL DEFAULT 0, scanned INTEGER NOT NULL DEFAULT 0,
    disagreed_ms INTEGER NOT NULL DEFAULT 0, UNIQUE (chain, endpoint)
) STRICT;
CREATE TABLE block (
    follower INTEGER NOT NULL, height INTEGER NOT NULL, hash TEXT NOT NULL, scope TEXT NOT NULL,
    digest BLOB NOT NULL, PRIMARY KEY (follower, height)
) STRICT, WITHOUT ROWID;
-- Bitcoin inputs do not name their address, so each follower tracks the outputs that it has seen.
CREATE TABLE coin (
    follower INTEGER NOT NULL, outpoint TEXT NOT NULL, address TEXT NOT NULL,
    value INTEGER NOT NULL, spent INTEGER, PRIMARY KEY (follower, outpoint)
) STRICT, WITHOUT ROWID;
CREATE INDEX spent_coins ON coin (follower, spent) WHERE spent NOT NULL;

-- A deposit is pending, seen or confirmed. An outflow is new, matched (to a request), signed,
-- expected, opaque, unsigned or answered (unsigned, with an incident).
CREATE TABLE movement (
    id BLOB PRIMARY KEY, chain TEXT NOT NULL, body TEXT NOT NULL, state TEXT NOT NULL,
    seen_ms INTEGER NOT NULL, due_ms INTEGER NOT NULL, alerted_ms INTEGER,
    height INTEGER NOT NULL, block TEXT NOT NULL, request BLOB, is_partial INTEGER NOT NULL DEFAULT 0,
    has_quorum INTEGER NOT NULL DEFAULT 0, is_final INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE INDEX movements_by_state ON movement (state, due_ms);
CREATE INDEX movements_by_age ON movement (seen_ms);
CREATE INDEX alerted_movements ON movement (alerted_ms) WHERE alerted_ms NOT NULL;
CREATE INDEX movements_by_request ON movement (request) WHERE request NOT NULL;
CREATE TABLE sighting (
    movement BLOB NOT NULL, follower INTEGER NOT NULL, height INTEGER NOT NULL, block TEXT NOT NULL,
    PRIMARY KEY (movement, follower)
) STRICT, WITHOUT ROWID;
CREATE INDEX sightings_by_height ON sighting (follower, height);

CREATE TABLE request (
    fingerprint BLOB NOT NULL, id BLOB NOT NULL, sender TEXT NOT NULL, key_id BLOB NOT NULL,
    created_ms INTEGER NOT NULL, PRIMARY KEY (fingerprint, id)
) STRICT, WITHOUT ROWID;
-- The requests whose movements were pruned. They must not explain another one.
CREATE TABLE used_request (id BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;
-- The requests up to `indexed_ms` are indexed. The journal was created at `created_ms`.
CREATE TABLE request_index (indexed_ms INTEGER NOT NULL, created_ms INTEGER NOT NULL) STRICT;
INSERT INTO request_index VALUES (0, unixepoch() * 1000);

CREATE TABLE outbox (number INTEGER PRIMARY KEY AUTOINCREMENT, entry BLOB NOT NULL) STRICT;
