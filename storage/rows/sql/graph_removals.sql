-- Removals from a knowledge graph that the log of deletions repeats.

-- name: archive
-- Archive the entities, aspects and links with these ids, and delete the aliases.
WITH of_entities AS (
    UPDATE entities SET archived_at = :now, archived_by = :actor, updated_at = :now
    WHERE id = ANY (:ids::bytea[]) AND archived_at IS NULL
), of_aspects AS (
    UPDATE entity_aspects SET archived_at = :now, archived_by = :actor, updated_at = :now
    WHERE id = ANY (:ids::bytea[]) AND archived_at IS NULL
), of_aliases AS (
    DELETE FROM entity_aliases WHERE id = ANY (:ids::bytea[])
)
UPDATE entity_dependencies SET archived_at = :now, archived_by = :actor, updated_at = :now
WHERE id = ANY (:ids::bytea[]) AND archived_at IS NULL;

-- name: rows_of
-- The ids of the entities and proposals of graphs.
SELECT id::bytea FROM entities WHERE graph_id = ANY (:graphs::integer[])
UNION ALL
SELECT id::bytea FROM ontology_proposals WHERE graph_id = ANY (:graphs::integer[]);

-- name: graphs_with
-- The graphs that have an entity or a proposal with one of these ids.
SELECT graph_id FROM entities WHERE id = ANY (:ids::bytea[])
UNION
SELECT graph_id FROM ontology_proposals WHERE id = ANY (:ids::bytea[]);
