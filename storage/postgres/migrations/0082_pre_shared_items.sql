-- The global items under a key, whichever agent or node wrote them.
CREATE INDEX memories_global_items ON memories (scope_label COLLATE "C", source_id, user_key(user_id))
    WHERE source_type = 'store-item' AND visibility = 'global' AND deleted_at IS NULL;
ALTER INDEX memories_global_items ALTER COLUMN 3 SET STATISTICS 0;

-- When an item was put, as 16 hex digits. A shared item has that stamp in its metadata, since its
-- version also changes with its tags and when its agent moves. No stamp counts beyond the version.
CREATE FUNCTION item_stamp(metadata json, version bigint) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT least((metadata ->> 'shared') COLLATE "C", lpad(to_hex(version), 16, '0'))
$$;
