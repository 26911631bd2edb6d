-- Lets a copy of the rows, such as the cold index, find what has changed since a snapshot.
-- Transaction ids do that exactly; a time or a sequence would miss a transaction that commits late.

ALTER TABLE memories ADD COLUMN changed xid8;
ALTER TABLE memories ALTER COLUMN changed SET DEFAULT pg_current_xact_id();
CREATE INDEX memories_changed ON memories (changed) WHERE changed IS NOT NULL;

CREATE FUNCTION stamp_change() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
BEGIN
    NEW.changed := pg_current_xact_id();
    RETURN NEW;
END $$;

-- Counting a repeated store changes nothing that is copied.
CREATE TRIGGER memories_stamp BEFORE UPDATE ON memories FOR EACH ROW
    WHEN (OLD.seen_count = NEW.seen_count) EXECUTE FUNCTION stamp_change();

CREATE FUNCTION id_key(id bytea) RETURNS bigint LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT ('x' || encode(substr(sha256(id), 1, 8), 'hex'))::bit(64)::bigint
$$;

-- Hashes of the ids of deleted rows, kept for a day.
CREATE TABLE deleted_memories (
    changed xid8 NOT NULL,
    key bigint NOT NULL,
    deleted_at timestamptz NOT NULL,
    PRIMARY KEY (changed, key)
);

CREATE FUNCTION note_deletions() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
BEGIN
    INSERT INTO deleted_memories (changed, key, deleted_at)
    SELECT pg_current_xact_id(), id_key(id), now() FROM deleted_rows ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

CREATE TRIGGER memories_deleted AFTER DELETE ON memories REFERENCING OLD TABLE AS deleted_rows
    FOR EACH STATEMENT EXECUTE FUNCTION note_deletions();
