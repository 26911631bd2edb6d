-- The sequence of an imported file is `FOLDER/NAME@HASH`. Agents ask for it by its NAME.
CREATE FUNCTION file_name(sequence text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT split_part(left(sequence, -7), '/', -1)
$$;
CREATE INDEX memories_files ON memories (file_name(sequence), sequence) WHERE sequence ~ '@[a-z2-7]{6}$';

-- For an agent's news: a keyed hash of what the memory said, since a new version may only have moved it.
ALTER TABLE watched_memories ADD COLUMN digest bytea;
