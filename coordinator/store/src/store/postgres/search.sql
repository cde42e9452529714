-- The index of payments, as in the embedded store.
CREATE TABLE payment (
    number BIGINT PRIMARY KEY,
    id BYTEA NOT NULL,
    chain TEXT NOT NULL,
    note TEXT NOT NULL,
    transfers BIGINT NOT NULL
);

CREATE TABLE payment_term (
    number BIGINT NOT NULL,
    created_ms BIGINT NOT NULL,
    term TEXT COLLATE "C" NOT NULL,
    PRIMARY KEY (number, term)
);
CREATE INDEX payment_by_term ON payment_term (term, created_ms, number);

CREATE TABLE payment_transfer (
    number BIGINT NOT NULL,
    created_ms BIGINT NOT NULL,
    ordinal BIGINT NOT NULL,
    kind TEXT NOT NULL,
    asset TEXT COLLATE "C" NOT NULL,
    recipient TEXT COLLATE "C" NOT NULL,
    amount BYTEA NOT NULL,
    PRIMARY KEY (number, amount, ordinal)
);
CREATE INDEX payment_by_recipient ON payment_transfer (recipient, created_ms, number);
CREATE INDEX payment_by_asset ON payment_transfer (asset, created_ms, number);
CREATE INDEX payment_by_amount ON payment_transfer (amount, created_ms, number);
CREATE INDEX payment_by_asset_amount ON payment_transfer (asset, amount, created_ms, number);

CREATE TABLE payment_mark (
    seq BIGINT NOT NULL,
    created_ms BIGINT NOT NULL,
    number BIGINT NOT NULL
);
INSERT INTO payment_mark VALUES (-1, 0, 0);

-- The server does this, so that it is also done where a coordinator of an earlier build archives.
CREATE FUNCTION quorate_request_gone() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM payment WHERE number = OLD.rowid;
    DELETE FROM payment_term WHERE number = OLD.rowid;
    DELETE FROM payment_transfer WHERE number = OLD.rowid;
    RETURN NULL;
END $$;
CREATE TRIGGER request_gone AFTER DELETE OR UPDATE OF archived_ms ON request FOR EACH ROW EXECUTE FUNCTION quorate_request_gone();
