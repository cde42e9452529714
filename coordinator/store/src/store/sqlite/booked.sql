-- What nodes have booked of requests that may still change. Number 0 stands for everybody together. `version` names all requests of which
-- the chain takes at most one, and is the request itself for most. Times are those of steps of the meter's window.
CREATE TABLE booked (
    request BLOB NOT NULL REFERENCES request (id),
    meter BLOB NOT NULL,
    node INTEGER NOT NULL,
    version BLOB NOT NULL,
    at_ms INTEGER NOT NULL,
    until_ms INTEGER NOT NULL,
    part BLOB NOT NULL,
    PRIMARY KEY (request, meter, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX booked_version ON booked (version, meter, node);

-- The sums of all that counts on a meter, one for each node and step of the window.
CREATE TABLE booked_sum (
    meter BLOB NOT NULL,
    node INTEGER NOT NULL,
    at_ms INTEGER NOT NULL,
    until_ms INTEGER NOT NULL,
    part BLOB NOT NULL,
    PRIMARY KEY (meter, node, at_ms)
) STRICT, WITHOUT ROWID;

-- Since when everything that was spent on a meter is in its sums.
CREATE TABLE meter (
    name BLOB PRIMARY KEY,
    since_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- Windows that begin before this moment are full at a node, as it says.
CREATE TABLE keeper (
    node INTEGER PRIMARY KEY,
    full_before_ms INTEGER NOT NULL
) STRICT;

-- Requests that ended without a signature although nodes had been asked. What they took is given back once no member of their key can
-- have signed; there is no use in asking after `until_ms`.
CREATE TABLE owed (
    request BLOB PRIMARY KEY REFERENCES request (id),
    until_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- The nodes of the cluster file since each change of it, as JSON lists of numbers.
CREATE TABLE node_set (
    from_ms INTEGER PRIMARY KEY,
    nodes TEXT NOT NULL
) STRICT;
