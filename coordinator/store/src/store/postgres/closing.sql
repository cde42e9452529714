-- One row for each transfer that has stopped without being final. `due_ms` is the time at which the nodes are next asked to close it.
-- `waivers` has the details of its event `transfer-waived`.
CREATE TABLE transfer_closing (
    id BYTEA PRIMARY KEY,
    due_ms BIGINT,
    tries BIGINT NOT NULL DEFAULT 0,
    detail BYTEA,
    waivers TEXT
);
CREATE INDEX transfer_closing_due ON transfer_closing (due_ms) WHERE due_ms IS NOT NULL;

INSERT INTO transfer_closing (id, due_ms, waivers)
    SELECT transfer.id, CASE WHEN waivers IS NULL THEN 0 END, waivers FROM transfer JOIN request ON request.id = transfer.id
    LEFT JOIN (SELECT event.request AS id, max(detail) AS waivers FROM event WHERE kind = 'transfer-waived' GROUP BY event.request) AS waived
    ON waived.id = transfer.id WHERE request.state <> 'announced' AND transfer.state <> 'final';

-- An earlier build would call a transfer unpaid without the nodes' commitments, and resume one that is being closed. A transfer that it
-- ends in any other way is closed by this build.
CREATE FUNCTION quorate_protect_closing() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    is_live BOOLEAN := EXISTS (SELECT 1 FROM request WHERE id = NEW.id AND state = 'announced');
BEGIN
    IF (NEW.state IN ('void', 'failed') AND NEW.state <> OLD.state) OR (is_live AND EXISTS (SELECT 1 FROM transfer_closing WHERE id = NEW.id)) THEN
        RAISE EXCEPTION 'this build cannot close transfers; upgrade this coordinator';
    END IF;
    IF NOT is_live AND NEW.state = 'unknown' THEN
        INSERT INTO transfer_closing (id, due_ms) VALUES (NEW.id, 0) ON CONFLICT (id) DO UPDATE SET due_ms = 0;
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER closing_protected BEFORE UPDATE OF state ON transfer FOR EACH ROW
    WHEN (current_setting('quorate.closing', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION quorate_protect_closing();

-- An earlier build archives a transfer without knowing this table.
ALTER TABLE transfer_closing ADD FOREIGN KEY (id) REFERENCES transfer ON DELETE CASCADE;
