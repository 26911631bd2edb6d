-- A forget finds the operations about deleted entities, aspects and links by an index, and does not read the log.

-- The ids that are values of a result; nested ones are left out. The escapes \u are defused, since
-- json can store U+0000 and json_each_text refuses it.
CREATE FUNCTION result_ids(result json) RETURNS uuid[]
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ARRAY(SELECT r.value::uuid
                 FROM json_each_text(CASE json_typeof(result) WHEN 'object' THEN replace(result::text, '\u', '\/')::json END) r
                 WHERE octet_length(r.value) = 36 AND r.value ~ '^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$');

-- Without a pending list, which a search compares with each of its ids.
ALTER INDEX ontology_proposals_memories SET (fastupdate = off);
SELECT gin_clean_pending_list('ontology_proposals_memories');
CREATE INDEX ontology_proposals_results ON ontology_proposals USING gin (result_ids(result))
    WITH (fastupdate = off);
ALTER INDEX ontology_proposals_results ALTER COLUMN 1 SET STATISTICS 0;
