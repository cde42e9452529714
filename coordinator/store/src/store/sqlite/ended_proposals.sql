-- Proposals that ended without their quorum. `summary` is the engine's JSON description, with the cause.
CREATE TABLE IF NOT EXISTS ended_proposal (
    id BLOB PRIMARY KEY,
    author TEXT NOT NULL,
    ended_ms INTEGER NOT NULL,
    summary TEXT NOT NULL,
    document TEXT NOT NULL
) STRICT;
