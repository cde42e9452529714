-- One row for each request that is a transfer. `number` is the request's row number. `changed` rises with every change of any transfer.
-- `closes_ms` is the time from which relayers no longer get it, and `waive_until_ms` the time until which nodes are asked to confirm `void`.
CREATE TABLE transfer (
    id BLOB PRIMARY KEY,
    number INTEGER NOT NULL,
    wallet TEXT NOT NULL,
    state TEXT NOT NULL,
    state_since_ms INTEGER NOT NULL,
    updated_ms INTEGER NOT NULL,
    changed INTEGER NOT NULL,
    closes_ms INTEGER,
    waive_until_ms INTEGER,
    transaction_hash TEXT,
    progress BLOB NOT NULL
) STRICT;
CREATE INDEX transfer_page ON transfer (number);
CREATE INDEX transfer_page_wallet ON transfer (wallet, number);
CREATE INDEX transfer_page_state ON transfer (state, number);
CREATE INDEX transfer_page_both ON transfer (wallet, state, number);
CREATE INDEX transfer_open ON transfer (number) WHERE state NOT IN ('final', 'void', 'failed');
CREATE INDEX transfer_changed ON transfer (changed);
CREATE INDEX transfer_unwaived ON transfer (waive_until_ms) WHERE waive_until_ms IS NOT NULL;

-- The attempts and retries of each transfer. `linked` is their request id.
CREATE TABLE transfer_link (
    transfer BLOB NOT NULL,
    linked BLOB NOT NULL,
    is_retry INTEGER NOT NULL,
    round INTEGER NOT NULL,
    transaction_hash TEXT,
    PRIMARY KEY (transfer, linked)
) STRICT, WITHOUT ROWID;
CREATE INDEX transfer_link_linked ON transfer_link (linked);

-- Finds raw requests and transfers by the hash of a signed transaction.
CREATE TABLE request_hash (
    hash TEXT NOT NULL,
    request BLOB NOT NULL,
    PRIMARY KEY (hash, request)
) STRICT, WITHOUT ROWID;
CREATE INDEX request_hash_request ON request_hash (request);

-- The instance of each relayer that gets work.
CREATE TABLE relayer_lease (
    relayer TEXT PRIMARY KEY,
    instance TEXT NOT NULL,
    until_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- Balances as relayers report them. `child` is the index of a deposit address, or -1 for the main address.
CREATE TABLE balance (
    wallet TEXT NOT NULL,
    child INTEGER NOT NULL,
    asset TEXT NOT NULL,
    amount TEXT NOT NULL,
    block INTEGER NOT NULL,
    relayer TEXT NOT NULL,
    issued_ms INTEGER NOT NULL,
    PRIMARY KEY (wallet, child, asset)
) STRICT, WITHOUT ROWID;
CREATE INDEX balance_main ON balance (wallet, asset) WHERE child = -1;

-- Restarts the payment index, which fills `request_hash` for existing requests.
UPDATE payment_index_mark SET seq = -1;
