-- Proposals that ended without their quorum. `summary` is the engine's JSON description, with the cause.
CREATE TABLE ended_proposal (
    id BYTEA PRIMARY KEY,
    author TEXT NOT NULL,
    ended_ms BIGINT NOT NULL,
    summary TEXT NOT NULL,
    document TEXT NOT NULL
);
