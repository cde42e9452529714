-- The tables are those of the embedded store. `rowid` is the order in which rows came.
CREATE TABLE meta (
    name TEXT PRIMARY KEY,
    value BIGINT NOT NULL
);

-- The coordinators that use this database, each start under a number of its own. One that says nothing until `alive_until` is taken for dead,
-- and others go on with its requests.
CREATE TABLE coordinator (
    number BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    alive_until TIMESTAMPTZ NOT NULL
);

-- `driver` is the number of the coordinator that has a request signed, `turn` how often that has changed. An archived request keeps its row
-- with the large columns empty: its idempotency key, its raw transaction and the ledger stand on it.
CREATE TABLE request (
    rowid BIGINT GENERATED ALWAYS AS IDENTITY,
    id BYTEA PRIMARY KEY,
    initiator TEXT NOT NULL,
    idempotency_key TEXT NOT NULL,
    wallet TEXT NOT NULL,
    state TEXT NOT NULL,
    created_ms BIGINT NOT NULL,
    updated_ms BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    raw_hash BYTEA NOT NULL,
    signed_intent BYTEA NOT NULL,
    detail BYTEA NOT NULL,
    archived_ms BIGINT,
    driver BIGINT,
    turn BIGINT NOT NULL DEFAULT 0,
    UNIQUE (initiator, idempotency_key)
);
CREATE INDEX request_live ON request (state) WHERE state IN ('announced', 'approved', 'reserved', 'signing');
CREATE INDEX request_archived ON request (created_ms) WHERE archived_ms IS NOT NULL;
CREATE INDEX request_page ON request (created_ms, rowid) WHERE archived_ms IS NULL;
CREATE INDEX request_page_wallet ON request (wallet, created_ms, rowid) WHERE archived_ms IS NULL;
CREATE INDEX request_page_state ON request (state, created_ms, rowid) WHERE archived_ms IS NULL;
CREATE INDEX request_page_both ON request (wallet, state, created_ms, rowid) WHERE archived_ms IS NULL;

CREATE TABLE approval (
    rowid BIGINT GENERATED ALWAYS AS IDENTITY,
    request BYTEA NOT NULL REFERENCES request (id),
    statement BYTEA NOT NULL,
    info BYTEA NOT NULL
);
CREATE INDEX approval_request ON approval (request, rowid);

CREATE TABLE receipt (
    request BYTEA NOT NULL REFERENCES request (id),
    node BIGINT NOT NULL,
    receipt BYTEA NOT NULL,
    PRIMARY KEY (request, node)
);

CREATE TABLE debit (
    scope TEXT NOT NULL,
    seq BIGINT NOT NULL,
    at_ms BIGINT NOT NULL,
    request BYTEA NOT NULL REFERENCES request (id),
    amount BYTEA NOT NULL,
    total BYTEA NOT NULL,
    PRIMARY KEY (scope, seq)
);
CREATE INDEX debit_time ON debit (scope, at_ms, seq);
CREATE INDEX debit_request ON debit (request);

CREATE TABLE spent (
    raw_hash BYTEA PRIMARY KEY,
    request BYTEA NOT NULL REFERENCES request (id)
);
CREATE INDEX spent_request ON spent (request);

CREATE TABLE held (
    name BYTEA PRIMARY KEY,
    request BYTEA NOT NULL REFERENCES request (id),
    expires_ms BIGINT NOT NULL,
    version BYTEA
);
CREATE INDEX held_request ON held (request);

CREATE TABLE booked (
    request BYTEA NOT NULL REFERENCES request (id),
    meter BYTEA NOT NULL,
    node BIGINT NOT NULL,
    version BYTEA NOT NULL,
    at_ms BIGINT NOT NULL,
    until_ms BIGINT NOT NULL,
    part BYTEA NOT NULL,
    PRIMARY KEY (request, meter, node)
);
CREATE INDEX booked_version ON booked (version, meter, node);
CREATE INDEX booked_end ON booked (until_ms);

CREATE TABLE booked_sum (
    meter BYTEA NOT NULL,
    node BIGINT NOT NULL,
    at_ms BIGINT NOT NULL,
    until_ms BIGINT NOT NULL,
    part BYTEA NOT NULL,
    PRIMARY KEY (meter, node, at_ms)
);

CREATE TABLE meter (
    name BYTEA PRIMARY KEY,
    since_ms BIGINT NOT NULL
);

CREATE TABLE keeper (
    node BIGINT PRIMARY KEY,
    full_before_ms BIGINT NOT NULL
);

CREATE TABLE owed (
    request BYTEA PRIMARY KEY REFERENCES request (id),
    until_ms BIGINT NOT NULL
);

CREATE TABLE node_set (
    from_ms BIGINT PRIMARY KEY,
    nodes TEXT NOT NULL
);

CREATE TABLE policy (
    seq BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    version BIGINT NOT NULL,
    hash BYTEA NOT NULL UNIQUE,
    install BYTEA NOT NULL,
    installed_ms BIGINT NOT NULL
);

CREATE TABLE person_order (
    seq BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    accepted_ms BIGINT NOT NULL,
    body BYTEA NOT NULL,
    state BYTEA NOT NULL
);

CREATE TABLE generation (
    rowid BIGINT GENERATED ALWAYS AS IDENTITY,
    request_id BYTEA PRIMARY KEY,
    name TEXT NOT NULL,
    scheme TEXT NOT NULL,
    threshold BIGINT NOT NULL,
    stage TEXT NOT NULL,
    created_ms BIGINT NOT NULL,
    package BYTEA NOT NULL,
    nodes TEXT NOT NULL,
    imported BIGINT NOT NULL
);
CREATE UNIQUE INDEX generation_name ON generation (name) WHERE stage <> 'aborted';

CREATE TABLE part (
    request_id BYTEA NOT NULL REFERENCES generation (request_id),
    node BIGINT NOT NULL,
    part BYTEA NOT NULL,
    PRIMARY KEY (request_id, node)
);

CREATE TABLE sharing (
    key_id BYTEA NOT NULL,
    epoch BIGINT NOT NULL,
    attempt BIGINT NOT NULL,
    certificate BYTEA NOT NULL,
    at_ms BIGINT NOT NULL,
    PRIMARY KEY (key_id, epoch, attempt)
);

CREATE TABLE key_order (
    rowid BIGINT GENERATED ALWAYS AS IDENTITY,
    request_id BYTEA PRIMARY KEY,
    state TEXT NOT NULL,
    created_ms BIGINT NOT NULL,
    updated_ms BIGINT NOT NULL,
    status BYTEA NOT NULL
);
CREATE INDEX key_order_age ON key_order (created_ms, rowid);

CREATE TABLE drained (
    node BIGINT PRIMARY KEY
);

CREATE TABLE failed_set (
    signers TEXT PRIMARY KEY,
    failures BIGINT NOT NULL,
    at_ms BIGINT NOT NULL
);

CREATE TABLE evidence (
    seq BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    node BIGINT NOT NULL,
    at_ms BIGINT NOT NULL,
    request BYTEA,
    evidence BYTEA NOT NULL,
    fault TEXT NOT NULL
);

-- The audit trail is also how coordinators hear of each other's steps; `author` is the number of the one that took it.
CREATE TABLE event (
    seq BIGINT PRIMARY KEY,
    at_ms BIGINT NOT NULL,
    kind TEXT NOT NULL,
    request BYTEA,
    detail TEXT NOT NULL,
    hash BYTEA NOT NULL,
    author BIGINT NOT NULL DEFAULT current_setting('quorate.number')::BIGINT
);
CREATE FUNCTION quorate_step() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_notify('quorate', ''); RETURN NULL; END $$;
CREATE TRIGGER event_told AFTER INSERT ON event FOR EACH STATEMENT EXECUTE FUNCTION quorate_step();

CREATE TABLE trail_cut (
    seq BIGINT PRIMARY KEY,
    hash BYTEA NOT NULL
);
