-- What the language model reads. Every text comes from `sendable_rows`.

-- name: sendable
-- Those of the given memories that may be sent.
SELECT * FROM sendable_rows(:agents::bytea[], :visibilities::text[], :now) WHERE id = ANY (:ids::bytea[]);

-- name: claims
-- The current claims of an entity, or those of a graph that were stored since its last summary.
SELECT m.*, e.id::bytea AS entity_id, e.name AS entity, c.aspect_id::bytea, c.kind AS claim_kind, c.group_key, c.claim_key
FROM entities e JOIN entity_aspects p ON p.entity_id = e.id AND p.archived_at IS NULL
JOIN entity_attributes c ON c.aspect_id = p.id AND c.graph_id = :graph
JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = c.id AND m.superseded_by IS NULL
WHERE e.graph_id = :graph AND e.archived_at IS NULL
  AND (e.id = :entity::bytea OR (:entity IS NULL AND m.first_hlc > coalesce(
      (SELECT s.first_hlc FROM graphs g JOIN memories s ON s.id = g.summary_id WHERE g.graph_id = :graph), 0)))
ORDER BY m.first_hlc DESC LIMIT :limit;

-- name: known_claims
-- Current claims with one owner, scope and metadata. The user and the entities of whose name the text
-- has a word come first. Constraints are left out, since the model cannot change them.
WITH chosen AS MATERIALIZED (
    SELECT id, name, canonical_name = :user_entity OR EXISTS (
        SELECT FROM unnest(string_to_array(canonical_name, ' ')) AS word
        WHERE octet_length(word) > 2 AND position(word IN :text::text) > 0) AS is_named
    FROM entities WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL
    ORDER BY canonical_name = :user_entity DESC, is_named DESC, updated_at DESC, id LIMIT :entities
)
SELECT m.*, e.name AS entity, p.name AS aspect, c.group_key, c.claim_key
FROM chosen e JOIN entity_aspects p ON p.entity_id = e.id AND p.archived_at IS NULL
JOIN entity_attributes c ON c.aspect_id = p.id AND c.graph_id = ANY (:graphs::integer[]) AND c.kind = 'attribute'
JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = c.id AND m.superseded_by IS NULL
WHERE m.agent_id = :agent_id::bytea AND m.project_id IS NOT DISTINCT FROM :project_id::bytea
  AND m.user_id IS NOT DISTINCT FROM :user_id::text AND m.scope_label IS NOT DISTINCT FROM :scope_label::text
  AND coalesce(m.metadata::jsonb, '{}') - 'role' = :metadata::text::jsonb
ORDER BY e.is_named DESC, m.first_hlc DESC LIMIT :limit;

-- name: recent_statements
-- The newest claims of the entities that changed last, each followed by entities that share a word of
-- its name. An entity without claims is represented by a text that contains its name.
WITH recent AS (
    SELECT id, string_to_array(canonical_name, ' ') AS words, row_number() OVER (ORDER BY updated_at DESC, id) AS place
    FROM entities WHERE graph_id = :graph AND archived_at IS NULL ORDER BY updated_at DESC, id LIMIT :limit
), chosen AS (
    SELECT e.id, e.name, e.canonical_name, min(r.place) AS place
    FROM entities e JOIN recent r ON string_to_array(e.canonical_name, ' ') && r.words
    WHERE e.graph_id = :graph AND e.archived_at IS NULL
    GROUP BY e.id ORDER BY min(r.place), e.updated_at DESC LIMIT 2 * :limit
), claimed AS (
    SELECT e.id AS entity_id, c.* FROM chosen e CROSS JOIN LATERAL (
        SELECT m.id, c.aspect_id, c.kind, c.group_key, c.claim_key
        FROM entity_aspects p JOIN entity_attributes c ON c.aspect_id = p.id AND c.graph_id = :graph
        JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = c.id AND m.superseded_by IS NULL
        WHERE p.entity_id = e.id AND p.archived_at IS NULL ORDER BY m.first_hlc DESC LIMIT 20) c
), statements AS (
    SELECT * FROM claimed
    UNION ALL
    SELECT e.id, t.id, NULL, NULL, NULL, NULL FROM chosen e CROSS JOIN LATERAL (
        SELECT m.id FROM memory_entity_mentions n JOIN graphs g ON g.graph_id = :graph
        JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = n.memory_id
        WHERE n.entity_id = e.id AND m.user_id IS NOT DISTINCT FROM g.user_id AND m.superseded_by IS NULL
          AND position(e.canonical_name IN m.normalized_content) > 0 LIMIT 1) t
    WHERE e.id NOT IN (SELECT entity_id FROM claimed)
)
SELECT m.*, e.id::bytea AS entity_id, e.name AS entity, s.aspect_id::bytea, s.kind AS claim_kind, s.group_key, s.claim_key
FROM statements s JOIN chosen e ON e.id = s.entity_id JOIN live_rows m ON m.id = s.id
ORDER BY e.place, e.canonical_name, e.id, m.created_at, m.first_hlc;

-- name: due_graph
-- A graph with operations since its last pass, if that was long enough ago.
SELECT g.graph_id, g.agent_id::bytea, g.project_id::bytea, g.user_id FROM graphs g
WHERE g.agent_id = ANY (:agents::bytea[]) AND (g.dreamed_at IS NULL OR g.dreamed_at <= :before)
  AND EXISTS (SELECT FROM ontology_proposals o
              WHERE o.graph_id = g.graph_id AND o.updated_at > coalesce(g.dreamed_at, '-infinity')
                AND o.status = 'applied' AND o.operation <> 'write_summary')
ORDER BY g.dreamed_at NULLS FIRST, g.graph_id LIMIT 1;

-- name: changed_entities
-- Entities with several claims whose summary is missing or older than their last change.
SELECT e.id::bytea FROM entities e
WHERE e.graph_id = :graph AND e.archived_at IS NULL
  AND (e.updated_at > e.last_synthesized_at OR NOT EXISTS (
      SELECT FROM live_rows s WHERE s.id = e.summary_id AND s.superseded_by IS NULL))
  AND (SELECT count(*) FROM entity_aspects p JOIN entity_attributes c ON c.aspect_id = p.id WHERE p.entity_id = e.id) > 1
ORDER BY e.pinned_at DESC NULLS LAST, e.mentions DESC, e.id LIMIT :limit;

-- name: mark_dreamed
-- Record a pass.
UPDATE graphs SET dreamed_at = :at WHERE graph_id = :graph;

-- name: has_users
-- Whether one of a thousand memories of end users is private and of one of the agents.
SELECT EXISTS (
    SELECT FROM (SELECT agent_id, visibility FROM memories WHERE user_id IS NOT NULL ORDER BY user_id LIMIT 1000) m
    WHERE m.agent_id = ANY (:agents::bytea[]) AND m.visibility = 'private');
