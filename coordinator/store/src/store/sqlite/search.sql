-- The index of payments. `number` is the `rowid` of a request, and with `created_ms` its place in every list.
CREATE TABLE payment (
    number INTEGER PRIMARY KEY,
    id BLOB NOT NULL,
    chain TEXT NOT NULL,
    note TEXT NOT NULL,
    transfers INTEGER NOT NULL
) STRICT;

CREATE TABLE payment_term (
    number INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    term TEXT NOT NULL,
    PRIMARY KEY (number, term)
) STRICT, WITHOUT ROWID;
CREATE INDEX payment_by_term ON payment_term (term, created_ms, number);

CREATE TABLE payment_transfer (
    number INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    ordinal INTEGER NOT NULL,
    kind TEXT NOT NULL,
    asset TEXT NOT NULL,
    recipient TEXT NOT NULL,
    amount BLOB NOT NULL,
    PRIMARY KEY (number, amount, ordinal)
) STRICT, WITHOUT ROWID;
CREATE INDEX payment_by_recipient ON payment_transfer (recipient, created_ms, number);
CREATE INDEX payment_by_asset ON payment_transfer (asset, created_ms, number);
CREATE INDEX payment_by_amount ON payment_transfer (amount, created_ms);
CREATE INDEX payment_by_asset_amount ON payment_transfer (asset, amount, created_ms);

-- One row. Indexed is what the audit trail tells of up to `seq`, back to this place.
CREATE TABLE payment_mark (
    seq INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    number INTEGER NOT NULL
) STRICT;
INSERT INTO payment_mark VALUES (-1, 0, 0);

CREATE TRIGGER payment_gone AFTER DELETE ON payment BEGIN
    DELETE FROM payment_term WHERE number = old.number;
    DELETE FROM payment_transfer WHERE number = old.number;
END;
CREATE TRIGGER request_gone AFTER DELETE ON request BEGIN
    DELETE FROM payment WHERE number = old.rowid;
END;
