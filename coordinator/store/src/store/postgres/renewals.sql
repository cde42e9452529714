-- Renewal requests, certificates and revocation lists on their way between holders and the CA.
CREATE TABLE renewal_file (
    kind TEXT NOT NULL,
    name TEXT NOT NULL,
    version BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    content TEXT NOT NULL,
    PRIMARY KEY (kind, name)
);
