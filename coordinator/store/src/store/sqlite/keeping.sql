-- When a finished request was archived. Its large columns are empty from then on. What stays is what its idempotency key, its raw
-- transaction and the ledger stand on.
ALTER TABLE request ADD COLUMN archived_ms INTEGER;
CREATE INDEX request_archived ON request (created_ms) WHERE archived_ms IS NOT NULL;

-- Each list of requests reads one of these, from its newest entry on.
CREATE INDEX request_page ON request (created_ms) WHERE archived_ms IS NULL;
CREATE INDEX request_page_wallet ON request (wallet, created_ms) WHERE archived_ms IS NULL;
CREATE INDEX request_page_state ON request (state, created_ms) WHERE archived_ms IS NULL;
CREATE INDEX request_page_both ON request (wallet, state, created_ms) WHERE archived_ms IS NULL;

-- What goes with its request, or with its time, is found without reading the rest.
CREATE INDEX spent_request ON spent (request);
CREATE INDEX held_request ON held (request);
CREATE INDEX booked_end ON booked (until_ms);

-- The last row of the audit trail that was archived: the next one chains to its hash.
CREATE TABLE trail_cut (
    seq INTEGER PRIMARY KEY,
    hash BLOB NOT NULL
) STRICT;
