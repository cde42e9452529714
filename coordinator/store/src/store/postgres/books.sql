-- The newest page of the current book; at most one row. `chains` is its progress as JSON. `replacement` is the hash of the page for
-- which later pages are being abandoned.
CREATE TABLE book (
    slot BIGINT PRIMARY KEY CHECK (slot = 1),
    watcher TEXT NOT NULL,
    id TEXT NOT NULL,
    number BIGINT NOT NULL,
    hash BYTEA NOT NULL,
    issued_ms BIGINT NOT NULL,
    received_ms BIGINT NOT NULL,
    chains TEXT NOT NULL,
    is_silence_reported BIGINT NOT NULL,
    replacement BYTEA
);

-- Every page that was accepted, as the watcher sent it. The other `book_` tables follow from the pages that are not abandoned.
CREATE TABLE book_page (
    hash BYTEA PRIMARY KEY,
    number BIGINT NOT NULL,
    is_abandoned BIGINT NOT NULL,
    issued_ms BIGINT NOT NULL,
    size BIGINT NOT NULL,
    signature BYTEA NOT NULL,
    page BYTEA NOT NULL
);
CREATE UNIQUE INDEX book_page_current ON book_page (number) WHERE is_abandoned = 0;

-- The sums of one wallet and asset. `id` is the number of its first row. Amounts are signed decimal text.
CREATE TABLE book_total (
    id BIGINT PRIMARY KEY,
    wallet TEXT NOT NULL,
    chain TEXT NOT NULL,
    asset TEXT NOT NULL,
    amount TEXT NOT NULL,
    at_deposit_addresses TEXT NOT NULL,
    held TEXT NOT NULL,
    unexplained TEXT NOT NULL,
    unexplained_addresses BIGINT NOT NULL,
    UNIQUE (wallet, asset, chain)
);

-- The sums of a total's rows of one kind, on one UTC day of block time.
CREATE TABLE book_day (
    total BIGINT NOT NULL,
    day_ms BIGINT NOT NULL,
    kind TEXT NOT NULL,
    row_count BIGINT NOT NULL,
    gains TEXT NOT NULL,
    losses TEXT NOT NULL,
    PRIMARY KEY (total, day_ms, kind)
);

-- The sums of one address and asset. `id` and `latest` are the numbers of its first and last row. `child` is the index of a deposit
-- address, or -1. `address_key` is a hash of the address that ignores the case of hexadecimal digits.
CREATE TABLE book_account (
    id BIGINT PRIMARY KEY,
    wallet TEXT NOT NULL,
    child BIGINT NOT NULL,
    chain TEXT NOT NULL,
    address TEXT NOT NULL,
    asset TEXT NOT NULL,
    address_key BYTEA NOT NULL,
    spendable TEXT NOT NULL,
    unexplained TEXT NOT NULL,
    block_listed_rows BIGINT NOT NULL,
    latest BIGINT NOT NULL
);
CREATE INDEX book_account_address ON book_account (address_key);
CREATE INDEX book_account_child ON book_account (wallet, child);
CREATE INDEX book_account_funded ON book_account (wallet, chain, child, address, asset) WHERE spendable <> '0';

-- `number` is the page's number times 2^16, plus the row's place in the page. `earlier` is the number of the account's previous row.
CREATE TABLE book_row (
    number BIGINT PRIMARY KEY,
    id BYTEA NOT NULL UNIQUE,
    total BIGINT NOT NULL,
    account BIGINT NOT NULL,
    earlier BIGINT,
    kind TEXT NOT NULL,
    time_ms BIGINT NOT NULL,
    block BIGINT NOT NULL,
    amount TEXT NOT NULL,
    transaction_hash TEXT,
    transaction_key BYTEA,
    request BYTEA,
    counterparty TEXT,
    marks TEXT NOT NULL,
    reverses BYTEA
);
CREATE INDEX book_row_kind ON book_row (kind, time_ms, number);
CREATE INDEX book_row_total ON book_row (total, kind, time_ms, number);
CREATE INDEX book_row_account ON book_row (account, kind, time_ms, number);
CREATE INDEX book_row_transaction ON book_row (transaction_key) WHERE transaction_key IS NOT NULL;

-- The quotes that callers ask for and relayers report. `account` is `ID` or `ID/7`. `wanted_ms` is the time since which a caller
-- waits for a newer one, and `quote` is empty until the first report.
CREATE TABLE quote (
    account TEXT NOT NULL,
    asset TEXT NOT NULL,
    wallet TEXT NOT NULL,
    wanted_ms BIGINT,
    touched_ms BIGINT NOT NULL,
    issued_ms BIGINT NOT NULL,
    quote BYTEA NOT NULL,
    PRIMARY KEY (account, asset)
);
CREATE INDEX quote_wanted ON quote (wanted_ms) WHERE wanted_ms IS NOT NULL;
CREATE INDEX quote_touched ON quote (touched_ms);
