-- The sequence of an imported file is `FOLDER/NAME@HASH`. Agents ask for it by its NAME.
CREATE FUNCTION file_name(sequence text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT split_part(left(sequence, -7), '/', -1)
$$;
CREATE INDEX memories_files ON memories (file_name(sequence), sequence) WHERE sequence ~ '@[a-z2-7]{6}$';

-- For an agent's news: a keyed hash of what the memory said, since a new version may only have moved it.
ALTER TABLE watched_memories ADD COLUMN digest bytea;
CREATE INDEX watched_memories_digests ON watched_memories (memory_id) WHERE digest IS NOT NULL;

-- The hash goes with its memory, long before the agent may ask again.
CREATE FUNCTION drop_news_digests() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
BEGIN
    UPDATE watched_memories SET digest = NULL
    WHERE digest IS NOT NULL AND memory_id = ANY (ARRAY(SELECT id::bytea FROM deleted_rows));
    RETURN NULL;
END $$;
CREATE TRIGGER memories_unheard AFTER DELETE ON memories REFERENCING OLD TABLE AS deleted_rows
FOR EACH STATEMENT EXECUTE FUNCTION drop_news_digests();
