-- The latest report of a watcher about each wallet's allowances.
CREATE TABLE allowance_report (
    wallet TEXT PRIMARY KEY,
    issued_ms BIGINT NOT NULL,
    report BYTEA NOT NULL
);

-- The allowances that console users have asked a watcher to revoke.
CREATE TABLE revocation (
    wallet TEXT NOT NULL,
    allowance TEXT NOT NULL,
    person TEXT NOT NULL,
    requested_ms BIGINT NOT NULL,
    PRIMARY KEY (wallet, allowance)
);
