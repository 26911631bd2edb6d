-- What the language model reads. Every text comes from `sendable_rows`.

-- name: sendable
-- Those of the given memories that may be sent.
SELECT * FROM sendable_rows(:agents::bytea[], :visibilities::text[], :now) WHERE id = ANY (:ids::bytea[]);

-- name: turns_around
-- The turns up to the last of some new ones: the agent's own from `first_position` on, and those that its colleagues have
-- shared under the same key since `since`.
WITH turns AS NOT MATERIALIZED (
    SELECT * FROM sendable_rows(:agents::bytea[], :visibilities::text[], :now) m
    WHERE m.sequence = :sequence::text AND user_key(m.user_id) = user_key(:user_id::text) AND m.source_type = 'turn'
      AND m.project_id IS NOT DISTINCT FROM :project_id::bytea AND m.scope_label IS NOT DISTINCT FROM :scope_label::text
      AND m.superseded_by IS NULL
)
(SELECT * FROM turns WHERE agent_id = :agent_id::bytea AND position BETWEEN :first_position::bigint AND :last_position::bigint
 ORDER BY position DESC LIMIT :limit)
UNION ALL
(SELECT * FROM turns WHERE agent_id <> :agent_id::bytea AND visibility = 'global' AND created_at BETWEEN :since AND :until
 ORDER BY created_at DESC, first_hlc DESC LIMIT :limit);

-- name: facts_of_texts
-- The claims and assertions that quote the given texts, in any state, unless they were lost with another text.
SELECT d.source_id::bytea, m.content FROM derived_memories d JOIN memories m ON m.id = d.memory_id
WHERE d.source_id = ANY (:ids::bytea[]) AND d.is_quoted AND m.type <> 'summary'
  AND coalesce(m.deleted_cause, '') NOT IN ('source', 'edit', 'expiry');

-- name: claims
-- The current claims of an entity.
SELECT m.*, e.id::bytea AS entity_id, e.name AS entity, c.aspect_id::bytea, c.kind AS claim_kind, c.group_key, c.claim_key,
       {said_at} AS said_at, c.holds_from, c.holds_until
FROM entities e JOIN entity_aspects p ON p.entity_id = e.id AND p.archived_at IS NULL
JOIN entity_attributes c ON c.aspect_id = p.id AND c.graph_id = :graph
JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = c.id AND m.superseded_by IS NULL
WHERE e.graph_id = :graph AND e.archived_at IS NULL AND e.id = :entity::bytea
ORDER BY m.first_hlc DESC LIMIT :limit;

-- name: known_claims
-- Current claims with one owner, scope and metadata. The user and the entities of whose name the text
-- has a word, or an alias, come first. Constraints are left out, since the model cannot change them.
WITH chosen AS MATERIALIZED (
    SELECT id, name, canonical_name = :user_entity OR EXISTS (
        SELECT FROM unnest(string_to_array(canonical_name, ' ')) AS word
        WHERE octet_length(word) > 2 AND position(word IN :text::text) > 0) OR EXISTS (
        SELECT FROM entity_aliases a
        WHERE a.entity_id = entities.id AND position(a.canonical_alias IN :text::text) > 0) AS is_named
    FROM entities WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL
    ORDER BY canonical_name = :user_entity DESC, is_named DESC, updated_at DESC, id LIMIT :entities
)
SELECT m.*, e.name AS entity, p.name AS aspect, c.group_key, c.claim_key, {said_at} AS said_at, c.holds_from
FROM chosen e JOIN entity_aspects p ON p.entity_id = e.id AND p.archived_at IS NULL
JOIN entity_attributes c ON c.aspect_id = p.id AND c.graph_id = ANY (:graphs::integer[]) AND c.kind = 'attribute'
JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = c.id AND m.superseded_by IS NULL
WHERE m.agent_id = :agent_id::bytea AND m.project_id IS NOT DISTINCT FROM :project_id::bytea
  AND m.user_id IS NOT DISTINCT FROM :user_id::text AND m.scope_label IS NOT DISTINCT FROM :scope_label::text
  AND coalesce(m.metadata::jsonb, '{}') - 'role' = :metadata::text::jsonb
ORDER BY e.is_named DESC, m.first_hlc DESC LIMIT :limit;

-- name: recent_statements
-- The newest claims of one entity or of those that changed last, each followed by entities that share a word of
-- its name. An entity without claims is represented by a text that contains its name, but not by a summary.
WITH recent AS (
    SELECT id, array_remove(string_to_array(canonical_name, ' '), 'the') AS words,
           row_number() OVER (ORDER BY updated_at DESC, id) AS place
    FROM entities WHERE graph_id = :graph AND archived_at IS NULL AND (:entity::bytea IS NULL OR id = :entity)
    ORDER BY updated_at DESC, id LIMIT :limit
), chosen AS (
    SELECT e.id, e.name, e.canonical_name, min(r.place) AS place
    FROM entities e JOIN recent r ON string_to_array(e.canonical_name, ' ') && r.words
    WHERE e.graph_id = :graph AND e.archived_at IS NULL
    GROUP BY e.id ORDER BY min(r.place), e.updated_at DESC LIMIT 2 * :limit
), claimed AS (
    SELECT e.id AS entity_id, c.* FROM chosen e CROSS JOIN LATERAL (
        SELECT m.id, c.aspect_id, c.kind, c.group_key, c.claim_key, c.holds_from, c.holds_until
        FROM entity_aspects p JOIN entity_attributes c ON c.aspect_id = p.id AND c.graph_id = :graph
        JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = c.id AND m.superseded_by IS NULL
        WHERE p.entity_id = e.id AND p.archived_at IS NULL ORDER BY m.first_hlc DESC LIMIT 20) c
), statements AS (
    SELECT * FROM claimed
    UNION ALL
    SELECT e.id, t.id, NULL, NULL, NULL, NULL, NULL, NULL FROM chosen e CROSS JOIN LATERAL (
        SELECT m.id FROM memory_entity_mentions n JOIN graphs g ON g.graph_id = :graph
        JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = n.memory_id
        WHERE n.entity_id = e.id AND m.user_id IS NOT DISTINCT FROM g.user_id AND m.superseded_by IS NULL
          AND m.type <> 'summary' AND position(e.canonical_name IN m.normalized_content) > 0 LIMIT 1) t
    WHERE e.id NOT IN (SELECT entity_id FROM claimed)
)
SELECT m.*, e.id::bytea AS entity_id, e.name AS entity, s.aspect_id::bytea, s.kind AS claim_kind, s.group_key, s.claim_key,
       {said_at} AS said_at, s.holds_from, s.holds_until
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
-- Entities with several claims that are not those of their last dream. A dream before 0.9 left only its summary.
SELECT e.id::bytea, c.digest FROM entities e CROSS JOIN LATERAL (
    SELECT count(*) AS claims, max(m.updated_at) AS changed_at,
           md5(string_agg(m.id || int8send(m.hlc), '' ORDER BY m.id)) AS digest
    FROM entity_aspects p JOIN entity_attributes a ON a.aspect_id = p.id
    JOIN sendable_rows(:agents::bytea[], :visibilities::text[], :now) m ON m.id = a.id AND m.superseded_by IS NULL
    WHERE p.entity_id = e.id AND p.archived_at IS NULL
) c
WHERE e.graph_id = :graph AND e.archived_at IS NULL AND c.claims > 1 AND coalesce(
    c.digest <> e.dreamed_claims,
    c.changed_at > e.last_synthesized_at OR NOT EXISTS (
        SELECT FROM live_rows s WHERE s.id = e.summary_id AND s.superseded_by IS NULL))
ORDER BY e.pinned_at DESC NULLS LAST, e.mentions DESC, e.id LIMIT :limit;

-- name: mark_entity_dreamed
-- Record which claims a dream has read.
UPDATE entities SET dreamed_claims = :digest WHERE id = :id;

-- name: mark_dreamed
-- Record a pass.
UPDATE graphs SET dreamed_at = :at WHERE graph_id = :graph;

-- name: has_users
-- Whether one of a thousand memories of end users is private and of one of the agents.
SELECT EXISTS (
    SELECT FROM (SELECT agent_id, visibility FROM memories WHERE user_id IS NOT NULL ORDER BY user_id LIMIT 1000) m
    WHERE m.agent_id = ANY (:agents::bytea[]) AND m.visibility = 'private');
