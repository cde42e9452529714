-- The nonces and outpoints that each request uses, whatever its state. The chain confirms at most one of the requests that share a name.
CREATE TABLE request_conflict (
    name BLOB NOT NULL,
    request BLOB NOT NULL,
    PRIMARY KEY (name, request)
) STRICT, WITHOUT ROWID;
CREATE INDEX request_conflict_request ON request_conflict (request);
INSERT INTO request_conflict SELECT name, request FROM held;

-- Debited requests that share their version with another one. Limits count each version once.
CREATE TABLE debit_version (
    request BLOB PRIMARY KEY,
    version BLOB NOT NULL,
    at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX debit_version_time ON debit_version (at_ms);
CREATE INDEX debit_version_version ON debit_version (version);
INSERT INTO debit_version SELECT request, version, max(until_ms) FROM booked
    WHERE version IN (SELECT version FROM booked GROUP BY version HAVING count(DISTINCT request) > 1)
    GROUP BY request, version ON CONFLICT DO NOTHING;

-- Restarts the payment index, which fills `request_conflict` for existing requests.
ALTER TABLE payment_mark RENAME TO payment_index_mark;
UPDATE payment_index_mark SET seq = -1;
