-- The nonces and outpoints that each request uses, whatever its state. The chain confirms at most one of the requests that share a name.
CREATE TABLE request_conflict (
    name BYTEA NOT NULL,
    request BYTEA NOT NULL,
    PRIMARY KEY (name, request)
);
CREATE INDEX request_conflict_request ON request_conflict (request);
INSERT INTO request_conflict SELECT name, request FROM held;

-- Debited requests that share their version with another one. Limits count each version once.
CREATE TABLE debit_version (
    request BYTEA PRIMARY KEY,
    version BYTEA NOT NULL,
    at_ms BIGINT NOT NULL
);
CREATE INDEX debit_version_time ON debit_version (at_ms);
CREATE INDEX debit_version_version ON debit_version (version);
INSERT INTO debit_version SELECT request, version, max(until_ms) FROM booked
    WHERE version IN (SELECT version FROM booked GROUP BY version HAVING count(DISTINCT request) > 1)
    GROUP BY request, version ON CONFLICT DO NOTHING;

-- Restarts the payment index, which fills `request_conflict` for existing requests. Coordinators of earlier builds do not fill that
-- table, so they keep their own position in `payment_mark`.
CREATE TABLE payment_index_mark (
    seq BIGINT NOT NULL,
    created_ms BIGINT NOT NULL,
    number BIGINT NOT NULL
);
INSERT INTO payment_index_mark VALUES (-1, 0, 0);
