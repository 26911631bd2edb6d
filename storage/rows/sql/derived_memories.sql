-- name: derive
-- Record which memories were made of which.
INSERT INTO derived_memories (memory_id, source_id, graph_id)
SELECT r.memory_id, r.source_id, :graph FROM unnest(:ids::bytea[], :sources::bytea[]) AS r (memory_id, source_id);

-- name: derived_from
-- The memories that were made of some others, also by several steps.
WITH RECURSIVE found AS (
    SELECT memory_id FROM derived_memories WHERE source_id = ANY (:ids::bytea[])
    UNION
    SELECT d.memory_id FROM derived_memories d JOIN found f ON d.source_id = f.memory_id
)
SELECT memory_id FROM found ORDER BY memory_id;

-- name: allow_purging
-- Allow this transaction to delete rows that are append-only.
SELECT set_config('mnemesh.purging', 'on', true);

-- name: traces
-- The entities that memories name, and the aspects that claims are in, with their entities.
SELECT entity_id, NULL::bytea AS aspect_id FROM memory_entity_mentions WHERE memory_id = ANY (:ids::bytea[])
UNION
SELECT p.entity_id, p.id FROM entity_attributes c JOIN entity_aspects p ON p.id = c.aspect_id
WHERE c.id = ANY (:derived::bytea[]);

-- name: other_traces
-- The entities of quotes, and the ends of the links that were made of memories.
SELECT entity_id::bytea FROM epistemic_assertions WHERE id = ANY (:ids::bytea[])
UNION
SELECT unnest(ARRAY[source_entity_id::bytea, target_entity_id::bytea]) FROM entity_dependencies
WHERE memory_id = ANY (:ids::bytea[]);

-- name: drop_links
-- Delete the links that were made of memories, with their reasons; their ends.
WITH links AS (
    DELETE FROM entity_dependencies WHERE memory_id = ANY (:ids::bytea[]) RETURNING id, source_entity_id, target_entity_id
), changes AS (
    DELETE FROM entity_dependency_history h USING links l WHERE h.dependency_id = l.id
)
SELECT unnest(ARRAY[source_entity_id::bytea, target_entity_id::bytea]) AS entity_id FROM links;

-- name: drop_empty_aspects
-- Delete those of some aspects that have no claim, in any state.
DELETE FROM entity_aspects p
WHERE p.id = ANY (:ids::bytea[]) AND NOT EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = p.id)
RETURNING p.id;
