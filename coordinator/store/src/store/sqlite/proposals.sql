-- Policies and statements that wait for the rest of their quorum.
CREATE TABLE proposal (
    id BLOB PRIMARY KEY,
    base BLOB NOT NULL,
    author TEXT NOT NULL,
    invitee TEXT,
    loosens INTEGER NOT NULL,
    expires_ms INTEGER NOT NULL,
    document TEXT NOT NULL
) STRICT;

CREATE TABLE consent (
    subject BLOB NOT NULL,
    person TEXT NOT NULL,
    statement BLOB NOT NULL,
    expires_ms INTEGER NOT NULL,
    PRIMARY KEY (subject, person)
) STRICT;
