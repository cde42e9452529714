-- One row for each transfer that has stopped without being final. `due_ms` is the time at which the nodes are next asked to close it.
-- `waivers` has the details of its event `transfer-waived`.
CREATE TABLE transfer_closing (
    id BLOB PRIMARY KEY,
    due_ms INTEGER,
    tries INTEGER NOT NULL DEFAULT 0,
    detail BLOB,
    waivers TEXT
) STRICT;
CREATE INDEX transfer_closing_due ON transfer_closing (due_ms) WHERE due_ms IS NOT NULL;

INSERT INTO transfer_closing (id, due_ms, waivers)
    SELECT transfer.id, CASE WHEN waivers IS NULL THEN 0 END, waivers FROM transfer JOIN request ON request.id = transfer.id
    LEFT JOIN (SELECT event.request AS id, max(detail) AS waivers FROM event WHERE kind = 'transfer-waived' GROUP BY event.request) AS waived
    ON waived.id = transfer.id WHERE request.state <> 'announced' AND transfer.state <> 'final';

DROP INDEX transfer_unwaived;
ALTER TABLE transfer DROP COLUMN waive_until_ms;
DELETE FROM meta WHERE name = 'complete_since';
