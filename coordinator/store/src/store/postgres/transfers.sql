-- One row for each request that is a transfer. `number` is the request's row number. `changed` rises with every change of any transfer.
-- `closes_ms` is the time from which relayers no longer get it, and `waive_until_ms` the time until which nodes are asked to confirm `void`.
CREATE TABLE transfer (
    id BYTEA PRIMARY KEY,
    number BIGINT NOT NULL,
    wallet TEXT NOT NULL,
    state TEXT NOT NULL,
    state_since_ms BIGINT NOT NULL,
    updated_ms BIGINT NOT NULL,
    changed BIGINT NOT NULL,
    closes_ms BIGINT,
    waive_until_ms BIGINT,
    transaction_hash TEXT,
    progress BYTEA NOT NULL
);
CREATE INDEX transfer_page ON transfer (number);
CREATE INDEX transfer_page_wallet ON transfer (wallet, number);
CREATE INDEX transfer_page_state ON transfer (state, number);
CREATE INDEX transfer_page_both ON transfer (wallet, state, number);
CREATE INDEX transfer_open ON transfer (number) WHERE state NOT IN ('final', 'void', 'failed');
CREATE INDEX transfer_changed ON transfer (changed);
CREATE INDEX transfer_unwaived ON transfer (waive_until_ms) WHERE waive_until_ms IS NOT NULL;

-- The attempts and retries of each transfer. `linked` is their request id.
CREATE TABLE transfer_link (
    transfer BYTEA NOT NULL,
    linked BYTEA NOT NULL,
    is_retry BIGINT NOT NULL,
    round BIGINT NOT NULL,
    transaction_hash TEXT,
    PRIMARY KEY (transfer, linked)
);
CREATE INDEX transfer_link_linked ON transfer_link (linked);

-- Finds raw requests and transfers by the hash of a signed transaction.
CREATE TABLE request_hash (
    hash TEXT NOT NULL,
    request BYTEA NOT NULL,
    PRIMARY KEY (hash, request)
);
CREATE INDEX request_hash_request ON request_hash (request);

-- The instance of each relayer that gets work.
CREATE TABLE relayer_lease (
    relayer TEXT PRIMARY KEY,
    instance TEXT NOT NULL,
    until_ms BIGINT NOT NULL
);

-- Balances as relayers report them. `child` is the index of a deposit address, or -1 for the main address.
CREATE TABLE balance (
    wallet TEXT NOT NULL,
    child BIGINT NOT NULL,
    asset TEXT NOT NULL,
    amount TEXT NOT NULL,
    block BIGINT NOT NULL,
    relayer TEXT NOT NULL,
    issued_ms BIGINT NOT NULL,
    PRIMARY KEY (wallet, child, asset)
);
CREATE INDEX balance_main ON balance (wallet, asset) WHERE child = -1;

-- Restarts the payment index, which fills `request_hash` for existing requests.
UPDATE payment_index_mark SET seq = -1;

-- An earlier build would deny or expire a transfer whose attempt is signed, and callers refund such requests.
CREATE FUNCTION quorate_protect_transfer() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF EXISTS (SELECT 1 FROM transfer WHERE id = NEW.id) THEN
        RAISE EXCEPTION 'this build does not support transfers; upgrade this coordinator';
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER transfer_protected BEFORE UPDATE OF state ON request FOR EACH ROW
    WHEN (current_setting('quorate.transfers', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION quorate_protect_transfer();
