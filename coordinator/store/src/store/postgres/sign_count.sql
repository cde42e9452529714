-- The highest sign counter that each passkey has shown, the signature that showed it, and when. It enrols nothing: the policy does.
CREATE TABLE sign_count (
    passkey TEXT PRIMARY KEY,
    highest BIGINT NOT NULL,
    signature BYTEA NOT NULL,
    seen_ms BIGINT NOT NULL
);
