-- The highest sign counter that each passkey has shown, the signature that showed it, and when. It enrols nothing: the policy does.
CREATE TABLE sign_count (
    passkey TEXT PRIMARY KEY,
    highest INTEGER NOT NULL,
    signature BLOB NOT NULL,
    seen_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
