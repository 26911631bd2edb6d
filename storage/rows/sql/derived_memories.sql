-- Parts of the knowledge graph that are derived from a memory and deleted with it: claims and
-- assertions, which are memories too, and links between entities.

-- name: derive
-- Record the sources of each derived memory.
INSERT INTO derived_memories (memory_id, source_id, is_quoted, graph_id)
SELECT r.memory_id, r.source_id, r.is_quoted, :graph
FROM unnest(:memory_id::bytea[], :source_id::bytea[], :is_quoted::boolean[]) AS r (memory_id, source_id, is_quoted);

-- name: ending_with
-- The memories that stop being true with the given ones: summaries, and the facts that quote a text. A fact that has only
-- borrowed a name is still true, unless a release before 0.9 has ended it with its lender, or we cannot tell which it quotes.
WITH RECURSIVE found AS (
    SELECT id AS memory_id, false AS is_derived FROM unnest(:ids::bytea[]) AS id
    UNION
    SELECT d.memory_id::bytea, true FROM found f
    CROSS JOIN LATERAL (SELECT * FROM derived_memories WHERE source_id = f.memory_id OFFSET 0) d
    JOIN memories m ON m.id = d.memory_id JOIN memories s ON s.id = d.source_id
    WHERE m.type = 'summary' OR (NOT EXISTS (SELECT FROM entity_attributes a WHERE a.id = s.id) AND (
        d.is_quoted OR (m.superseded_by = s.superseded_by AND NOT m.replaced)
        OR NOT EXISTS (SELECT FROM derived_memories other WHERE other.memory_id = m.id AND other.is_quoted)))
)
SELECT memory_id FROM found WHERE is_derived ORDER BY memory_id;

-- name: with_dependents
-- Those of the claims that a summary or a link may end with: they have a source, or are one.
SELECT memory_id FROM derived_memories WHERE memory_id = ANY (:ids::bytea[])
UNION
SELECT source_id FROM derived_memories WHERE source_id = ANY (:ids::bytea[]);

-- name: borrowed_by_colleagues
-- What other agents have derived from the given memories, unless it is being erased too.
SELECT DISTINCT d.memory_id FROM derived_memories d
JOIN memories s ON s.id = d.source_id JOIN graphs g ON g.graph_id = d.graph_id AND g.agent_id <> s.agent_id
WHERE d.source_id = ANY (:ids::bytea[]) AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = d.memory_id);

-- name: blank_operations_of_colleagues
-- Remove the texts from other agents' operations that take words from the given memories, as a forget does.
UPDATE ontology_proposals p
SET payload = '{}', rationale = '', evidence = '[]', memory_ids = ARRAY(SELECT unnest(p.memory_ids) EXCEPT SELECT unnest(:ids::bytea[])),
    status = CASE p.status WHEN 'pending' THEN 'rejected' ELSE p.status END,
    result = CASE p.status WHEN 'applied' THEN p.result ELSE '{"reason":"its text was forgotten"}' END
FROM graphs g
WHERE p.memory_ids && (SELECT :ids::bytea[]) AND g.graph_id = p.graph_id AND EXISTS (
    SELECT FROM memories s WHERE s.id = ANY (p.memory_ids) AND s.id = ANY (:ids::bytea[]) AND s.agent_id <> g.agent_id);

-- name: derived_from
-- The memories derived from the given ones, directly or transitively.
WITH RECURSIVE found AS (
    SELECT memory_id FROM derived_memories WHERE source_id = ANY (:ids::bytea[])
    UNION
    SELECT d.memory_id FROM derived_memories d JOIN found f ON d.source_id = f.memory_id
)
SELECT memory_id FROM found ORDER BY memory_id;

-- name: recoverable_with
-- Soft-deleted memories derived directly from the given ones, that went with a source.
-- All their sources must be live and not edited since, and a summary must not have a successor. Nor must a fact,
-- which the language model may have found again in the text that it quotes.
SELECT DISTINCT m.id FROM derived_memories d
JOIN memories m ON m.id = d.memory_id AND m.deleted_cause = 'source'
CROSS JOIN LATERAL (SELECT h.id, h.created_at FROM memory_history h WHERE h.memory_id = m.id AND h.event = 'deleted'
                    ORDER BY h.id DESC LIMIT 1) deletion
WHERE d.source_id = ANY (:ids::bytea[])
  AND NOT EXISTS (SELECT FROM derived_memories s
                  WHERE s.memory_id = m.id AND NOT EXISTS (SELECT FROM live_rows l WHERE l.id = s.source_id))
  AND NOT EXISTS (SELECT FROM derived_memories s JOIN memory_history h ON h.memory_id = s.source_id
                  WHERE s.memory_id = m.id AND (h.created_at, h.id) > (deletion.created_at, deletion.id)
                    AND h.event = 'updated' AND h.old_content IS NOT NULL)
  AND CASE
      WHEN m.type <> 'summary' THEN NOT EXISTS (
          SELECT FROM derived_memories own
          JOIN derived_memories o ON o.source_id = own.source_id AND o.is_quoted
          JOIN live_rows newer ON newer.id = o.memory_id AND newer.type = m.type AND newer.first_hlc > m.hlc
          WHERE own.memory_id = m.id AND own.is_quoted AND own.source_id <> d.source_id)
      WHEN m.sequence IS NOT NULL THEN NOT EXISTS (  -- the summary of a session
          SELECT FROM derived_memories o JOIN live_rows newer ON newer.id = o.memory_id
          WHERE o.graph_id = d.graph_id AND newer.type = 'summary' AND newer.sequence = m.sequence)
      ELSE EXISTS (SELECT FROM graphs g WHERE g.graph_id = d.graph_id AND g.summary_id = m.id)
           OR EXISTS (SELECT FROM entities e WHERE e.graph_id = d.graph_id AND e.summary_id = m.id)
  END
ORDER BY m.id;

-- name: other_restricted_sources
-- Restricted sources of the given memories that are not among them.
SELECT DISTINCT d.source_id FROM derived_memories d JOIN memories s ON s.id = d.source_id AND s.restricted_at IS NOT NULL
WHERE d.memory_id = ANY (:derived::bytea[]) AND d.source_id <> ALL (:ids::bytea[]);

-- name: facts_of
-- The claims, assertions and links derived directly from a memory that are live or will return without it, with their
-- entities' names.
SELECT m.id::bytea, false AS is_link, m.content AS value, coalesce(e.name, '') AS names,
       m.type = 'summary' AS is_summary
FROM derived_memories d JOIN memories m ON m.id = d.memory_id AND (m.deleted_at IS NULL OR m.deleted_cause IN ('restriction', 'rule'))
LEFT JOIN entity_attributes c ON c.id = m.id LEFT JOIN entity_aspects p ON p.id = c.aspect_id
LEFT JOIN epistemic_assertions a ON a.id = m.id
LEFT JOIN entities e ON e.id = coalesce(p.entity_id, a.entity_id)
WHERE d.source_id = :id::bytea
UNION ALL
SELECT l.id, true, '', s.name || ' ' || t.name, false
FROM entity_dependencies l JOIN entities s ON s.id = l.source_entity_id JOIN entities t ON t.id = l.target_entity_id
WHERE l.memory_id = :id::bytea AND l.archived_at IS NULL;

-- name: allow_purging
-- Allow this transaction to delete rows that are append-only.
SELECT set_config('mnemesh.purging', 'on', true);

-- name: lock_graphs_of_memories
-- Lock the graphs of the agents and users of the given memories, and of what was derived from them, until the commit.
SELECT graph_id FROM graphs
WHERE (agent_id, user_key(user_id)) IN (
    SELECT agent_id, user_key(user_id) FROM memories WHERE id = ANY (
        :ids::bytea[] || ARRAY(SELECT memory_id::bytea FROM derived_memories WHERE source_id = ANY (:ids::bytea[]))))
ORDER BY graph_id FOR UPDATE;

-- name: traces
-- What these memories refer to: the entities that they mention, the aspects and entities of claims
-- and assertions, and the links derived from them with both endpoints. Also, without endpoints, the
-- links that were changed by operations derived from them.
SELECT entity_id::bytea, NULL::bytea AS aspect_id, NULL::bytea AS link_id FROM memory_entity_mentions
WHERE memory_id = ANY (:ids::bytea[])
UNION
SELECT p.entity_id, p.id, NULL FROM entity_attributes c JOIN entity_aspects p ON p.id = c.aspect_id
WHERE c.id = ANY (:ids::bytea[])
UNION
SELECT entity_id, NULL, NULL FROM epistemic_assertions WHERE id = ANY (:ids::bytea[])
UNION
SELECT unnest(ARRAY[source_entity_id::bytea, target_entity_id::bytea]), NULL, id FROM entity_dependencies
WHERE memory_id = ANY (:ids::bytea[])
UNION
SELECT NULL, NULL, id FROM entity_dependencies
WHERE id = ANY (ARRAY(SELECT uuid_send(unnest(result_ids(result))) FROM ontology_proposals
                      WHERE memory_ids && (SELECT :ids::bytea[])));

-- name: mention_traces
-- Add mentions of the entities of these memories' claims, assertions and links, before those are
-- deleted.
INSERT INTO memory_entity_mentions (memory_id, entity_id, graph_id)
SELECT t.id, e.id, e.graph_id FROM (
    SELECT c.id::bytea, p.entity_id::bytea FROM entity_attributes c JOIN entity_aspects p ON p.id = c.aspect_id
    WHERE c.id = ANY (:ids::bytea[])
    UNION SELECT id, entity_id FROM epistemic_assertions WHERE id = ANY (:ids::bytea[])
    UNION SELECT memory_id, unnest(ARRAY[source_entity_id::bytea, target_entity_id::bytea]) FROM entity_dependencies
    WHERE memory_id = ANY (:ids::bytea[])
) t JOIN entities e ON e.id = t.entity_id
ON CONFLICT DO NOTHING;

-- name: drop_links
-- Delete the links derived from these memories, with their history. A link that was stated again by
-- another source stays, but loses its history, which has the earlier reasons.
WITH links AS (DELETE FROM entity_dependencies WHERE memory_id = ANY (:ids::bytea[]) RETURNING id)
DELETE FROM entity_dependency_history
WHERE dependency_id = ANY (ARRAY(
    SELECT id::bytea FROM links
    UNION ALL
    SELECT uuid_send(unnest(result_ids(result))) FROM ontology_proposals WHERE memory_ids && (SELECT :ids::bytea[])));

-- name: detach
-- Remove claims and assertions from the graph; their memories stay.
WITH claims AS (
    DELETE FROM entity_attributes WHERE id = ANY (:ids::bytea[])
), quotes AS (
    DELETE FROM epistemic_assertions WHERE id = ANY (:ids::bytea[])
), names AS (
    DELETE FROM memory_entity_mentions WHERE memory_id = ANY (:ids::bytea[])
)
DELETE FROM derived_memories WHERE memory_id = ANY (:ids::bytea[]);

-- name: drop_empty_aspects
-- Delete those of the given aspects that have no claim, in any state.
DELETE FROM entity_aspects p
WHERE p.id = ANY (:ids::bytea[]) AND NOT EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = p.id)
RETURNING p.id;

-- name: dependents
-- The rows that are deleted with each of the given entities, and the entities themselves.
WITH chosen AS (SELECT id, graph_id FROM entities WHERE id = ANY (:ids::bytea[]))
SELECT e.id AS entity_id, e.graph_id, r.place, r.id FROM chosen e CROSS JOIN LATERAL (
    SELECT 'entities' AS place, e.id::bytea
    UNION ALL SELECT 'entity_aliases', id FROM entity_aliases WHERE entity_id = e.id
    UNION ALL SELECT 'entity_aspects', id FROM entity_aspects WHERE entity_id = e.id
    UNION ALL SELECT 'entity_communities', entity_id FROM entity_communities WHERE entity_id = e.id
    UNION ALL SELECT 'entity_comparisons', int8send(id) FROM entity_comparisons WHERE entity_id = e.id
    UNION ALL SELECT 'entity_dependencies', id FROM entity_dependencies
    WHERE (source_entity_id = e.id OR target_entity_id = e.id) AND archived_at IS NOT NULL) r;

-- name: merged_into
-- The entities that were merged into the given ones and have no mention, claim or task left.
SELECT e.id FROM entities e
WHERE e.archive_reason = ANY (ARRAY(SELECT 'Merged into ' || encode(id, 'hex')::uuid FROM unnest(:ids::bytea[]) AS id))
  AND NOT EXISTS (SELECT FROM memory_entity_mentions m WHERE m.entity_id = e.id)
  AND NOT EXISTS (SELECT FROM entity_aspects a JOIN entity_attributes c ON c.aspect_id = a.id WHERE a.entity_id = e.id)
  AND NOT EXISTS (SELECT FROM task_meta t WHERE t.entity_id = e.id);

-- name: drop_entities
-- Delete entities.
DELETE FROM entities WHERE id = ANY (:ids::bytea[]);

-- name: drop_logged
-- Delete the applied operations whose result names one of these deleted rows, and the history of
-- the deleted links. Links that still exist are skipped. `named` has no other condition, so that
-- the planner cannot prefer the index on `graph_id`.
WITH gone AS (
    SELECT g.id FROM unnest(:ids::bytea[]) AS g (id) WHERE NOT EXISTS (SELECT FROM entity_dependencies d WHERE d.id = g.id)
), named AS MATERIALIZED (
    SELECT id, graph_id, status FROM ontology_proposals
    WHERE result_ids(result) && ARRAY(SELECT encode(id, 'hex')::uuid FROM gone)
), operations AS (
    DELETE FROM ontology_proposals
    WHERE id = ANY (ARRAY(SELECT id::bytea FROM named WHERE graph_id = ANY (:graphs::integer[]) AND status = 'applied'))
    RETURNING id
), changes AS (
    DELETE FROM entity_dependency_history WHERE dependency_id = ANY (ARRAY(SELECT id FROM gone)) RETURNING id
)
SELECT 'ontology_proposals' AS place, encode(id, 'hex') AS rid FROM operations
UNION ALL SELECT 'entity_dependency_history', id::text FROM changes;

-- name: is_global_text
-- Whether a memory is global.
SELECT is_global_text(:id::bytea);

-- name: is_global_entity
-- Whether the users and colleagues of an entity's agent see it.
SELECT is_global_entity(:id::bytea, :source_id::bytea);

-- name: most_visible_with_words
-- A general memory of an agent that has the words, if possible a global one.
SELECT id::bytea, visibility FROM live_rows
WHERE agent_id = :agent_id AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_id IS NULL
  AND strpos(lower(content COLLATE unicode_case), lower(:words::text COLLATE unicode_case)) > 0
ORDER BY visibility = 'global' DESC, first_hlc DESC LIMIT 1;
