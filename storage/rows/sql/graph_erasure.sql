-- For `storage/table_registry.py`: the rows of the knowledge graph that an erasure removes.

-- name: plan_records
-- Rows of the table `place` that belong to the erased agent, project or user, or were derived
-- from selected memories. Without `place`, those of all tables.
WITH proposals AS (  -- id by id, since `&&` takes quadratic time in a long array
    SELECT DISTINCT p.id FROM unnest(:selected::bytea[]) AS s (id)
    JOIN ontology_proposals p ON p.memory_ids @> ARRAY[s.id]
    WHERE :place::text IS NULL OR :place IN ('ontology_proposals', 'entity_dependency_history')
), made AS (
    SELECT 'entity_attributes' AS place, id::bytea AS id FROM entity_attributes WHERE id = ANY (:selected::bytea[])
    UNION ALL
    SELECT 'memory_hints', memory_id || int4send(number) FROM memory_hints WHERE memory_id = ANY (:selected::bytea[])
    UNION ALL
    SELECT 'epistemic_assertions', id FROM epistemic_assertions WHERE id = ANY (:selected::bytea[])
    UNION ALL
    SELECT 'ontology_contradictions', id FROM ontology_contradictions
    WHERE left_id = ANY (:selected::bytea[]) OR right_id = ANY (:selected::bytea[])
    UNION ALL
    SELECT 'ontology_proposals', id FROM proposals
    UNION ALL
    SELECT 'entity_dependencies', id FROM entity_dependencies WHERE memory_id = ANY (:selected::bytea[])
    UNION ALL  -- links that were stated again by another source, whose history has the earlier reasons
    SELECT 'entity_dependency_history', uuid_send(unnest(result_ids(result))) FROM ontology_proposals
    WHERE (:place::text IS NULL OR :place = 'entity_dependency_history') AND id = ANY (ARRAY(SELECT id FROM proposals))
    UNION ALL  -- links that are removed by now, whose history others may have added to
    SELECT 'entity_dependencies', decode(unnest(rids), 'hex') FROM erasure_batches
    WHERE erasure_id = :erasure_id AND tier = 'pg.entity_dependencies'
)
SELECT rid, 'remove' AS plan FROM graph_records
WHERE (:place::text IS NULL OR place = :place) AND graph_id = ANY (ARRAY(
    SELECT graph_id FROM graphs
    WHERE (agent_id = :agent AND agent_epoch <= :epoch) OR (project_id = :project AND project_epoch <= :epoch)
       OR (user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id))))
UNION
SELECT encode(m.id, 'hex'), 'remove' FROM made m
WHERE (:place::text IS NULL OR m.place = :place) AND m.place <> 'entity_dependency_history'
  AND (m.place <> 'entity_dependencies' OR EXISTS (SELECT FROM entity_dependencies d WHERE d.id = m.id))
UNION
SELECT id::text, 'remove' FROM entity_dependency_history
WHERE (:place::text IS NULL OR :place = 'entity_dependency_history')
  AND dependency_id = ANY (ARRAY(SELECT id FROM made));

-- name: remove_memory_entity_mentions
-- Delete mentions of entities in memories.
DELETE FROM memory_entity_mentions m USING unnest(:rids::text[]) AS r
WHERE m.memory_id = substr(decode(r, 'hex'), 1, 16) AND m.entity_id = substr(decode(r, 'hex'), 17);

-- name: remove_derived_memories
-- Delete the records of which memories were derived from which.
DELETE FROM derived_memories WHERE memory_id = ANY (SELECT substr(decode(r, 'hex'), 1, 16) FROM unnest(:rids::text[]) AS r);

-- name: remove_task_meta
-- Delete the states of tasks.
DELETE FROM task_meta WHERE entity_id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_communities
-- Delete the communities of entities.
DELETE FROM entity_communities WHERE entity_id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_dependency_history
-- Delete history rows of links.
DELETE FROM entity_dependency_history WHERE id = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r);

-- name: remove_ontology_contradictions
-- Delete contradictions.
DELETE FROM ontology_contradictions WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_dependencies
-- Delete links.
DELETE FROM entity_dependencies WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_attributes
-- Delete claims; their texts are deleted with the memories.
DELETE FROM entity_attributes WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_aspects
-- Delete aspects.
DELETE FROM entity_aspects WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_aliases
-- Delete aliases.
DELETE FROM entity_aliases WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_entities
-- Delete entities.
DELETE FROM entities WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_ontology_proposals
-- Delete operations.
DELETE FROM ontology_proposals WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_graphs
-- Delete graphs.
DELETE FROM graphs WHERE graph_id = ANY (SELECT r::integer FROM unnest(:rids::text[]) AS r);

-- name: remove_epistemic_assertions
-- Delete assertions; their texts are deleted with the memories.
DELETE FROM epistemic_assertions WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: remove_memory_hints
-- Delete the hints of memories.
DELETE FROM memory_hints WHERE memory_id = ANY (SELECT substr(decode(r, 'hex'), 1, 16) FROM unnest(:rids::text[]) AS r);

-- name: remove_entity_comparisons
-- Delete the outcomes of entities in sessions.
DELETE FROM entity_comparisons WHERE id = ANY (SELECT ('x' || r)::bit(64)::bigint FROM unnest(:rids::text[]) AS r);
