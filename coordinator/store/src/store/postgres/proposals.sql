-- Policies and statements that wait for the rest of their quorum.
CREATE TABLE proposal (
    id BYTEA PRIMARY KEY,
    base BYTEA NOT NULL,
    author TEXT NOT NULL,
    invitee TEXT,
    loosens BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    document TEXT NOT NULL
);

CREATE TABLE consent (
    subject BYTEA NOT NULL,
    person TEXT NOT NULL,
    statement BYTEA NOT NULL,
    expires_ms BIGINT NOT NULL,
    PRIMARY KEY (subject, person)
);
