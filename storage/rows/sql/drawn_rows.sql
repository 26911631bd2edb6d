-- Rows for the visualisation of knowledge graphs. An entity has aspects (topics), an aspect has
-- claims (statements); an assertion is a statement with its speaker.

-- name: shared_graphs
-- General graphs of the given agents in one project, or without a project, that were not erased.
SELECT g.graph_id FROM graphs g
WHERE g.agent_id = ANY (:agents::bytea[]) AND user_key(g.user_id) = user_key(NULL)
  AND g.project_id IS NOT DISTINCT FROM :project::bytea
  AND NOT EXISTS (SELECT FROM scopes s WHERE s.closed_epoch >= CASE s.kind WHEN 'agent' THEN g.agent_epoch ELSE g.project_epoch END
                  AND (s.kind, s.ext_id) IN (('agent', g.agent_id), ('project', g.project_id)))
ORDER BY g.graph_id;

-- name: drawn_entities
-- Entities with their agents and mention counts, in the order of `ids`.
SELECT e.id, g.agent_id, e.name, e.canonical_name, e.entity_type, e.mentions, e.pinned_at, e.proposal_id
FROM unnest(:ids::bytea[]) WITH ORDINALITY AS r (id, place) JOIN entities e ON e.id = r.id
JOIN graphs g ON g.graph_id = e.graph_id
ORDER BY r.place;

-- name: one_entity
-- The active entity with an id, if it is in one of these graphs.
SELECT id FROM {seen_entities} e WHERE id = :id AND graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL;

-- name: drawn_aspects
-- The active aspects of each entity with the highest weights.
SELECT p.id, p.entity_id, p.name, p.weight, p.proposal_id
FROM unnest(:entities::bytea[]) AS e (id)
CROSS JOIN LATERAL (SELECT a.* FROM {seen_aspects} a WHERE a.entity_id = e.id AND a.archived_at IS NULL
                    ORDER BY a.weight DESC, a.canonical_name LIMIT :limit) p
ORDER BY p.weight DESC, p.canonical_name, p.id;

-- name: drawn_claims
-- The most important claims of each aspect that the viewer may see. LIMIT 1 fixes the join order:
-- the planner has no statistics on a graph that was just filled.
WITH placed AS MATERIALIZED (
    SELECT * FROM entity_attributes WHERE aspect_id = ANY (:aspects::bytea[])
), seen AS MATERIALIZED (
    SELECT c.*, t.content, t.importance,
           row_number() OVER (PARTITION BY c.aspect_id ORDER BY t.importance DESC, c.id) AS place
    FROM placed c CROSS JOIN LATERAL (
        SELECT m.content, m.importance FROM live_rows m
        WHERE m.id = c.id
          AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                             :all_users, :now, :with_superseded)
        LIMIT 1) t
)
SELECT c.id, c.aspect_id, c.kind, c.group_key, c.claim_key, c.content, c.importance, c.version, c.version_root_id,
       c.previous_attribute_id, c.proposal_id, o.source_kind, o.source_path,
       coalesce(json_array_length(o.evidence), 0) AS evidence
FROM seen c LEFT JOIN ontology_proposals o ON o.id = c.proposal_id
WHERE c.place <= :limit ORDER BY c.importance DESC, c.id;

-- name: drawn_links
-- The strongest active links between the given entities.
SELECT d.id, d.source_entity_id, d.target_entity_id, d.dependency_type, d.strength, d.proposal_id,
       coalesce(json_array_length(o.evidence), 0) AS evidence
FROM entity_dependencies d LEFT JOIN ontology_proposals o ON o.id = d.proposal_id
WHERE d.source_entity_id = ANY (:entities::bytea[]) AND d.target_entity_id = ANY (:entities::bytea[])
  AND d.archived_at IS NULL AND (d.memory_id IS NULL OR NOT is_restricted(ARRAY[d.memory_id::bytea])) AND {is_seen_link}
ORDER BY d.strength DESC, d.id LIMIT :limit;

-- name: network_entities
-- Active entities, pinned ones first, then the most mentioned.
SELECT e.id, g.agent_id, e.name, e.entity_type, e.mentions FROM {seen_entities} e JOIN graphs g ON g.graph_id = e.graph_id
WHERE e.graph_id = ANY (:graphs::integer[]) AND e.archived_at IS NULL
ORDER BY e.pinned_at DESC NULLS LAST, e.mentions DESC, e.canonical_name, e.id LIMIT :limit;

-- name: network_links
-- The strongest active links between the given entities; source and target are indices into that
-- array, from 0. The planner assumes a short array and looks up the links of each entity, which is
-- fast for a long one, too.
WITH placed AS MATERIALIZED (
    SELECT id, (place - 1)::integer AS place FROM unnest(:entities::bytea[]) WITH ORDINALITY AS e (id, place)
)
SELECT s.place AS source, t.place AS target, d.dependency_type, round(d.strength * 100) / 100 AS strength
FROM entity_dependencies d JOIN placed s ON s.id = d.source_entity_id JOIN placed t ON t.id = d.target_entity_id
WHERE d.archived_at IS NULL AND (d.memory_id IS NULL OR NOT is_restricted(ARRAY[d.memory_id::bytea])) AND {is_seen_link}
ORDER BY d.strength DESC, d.id LIMIT :limit;

-- name: drawn_assertions
-- The newest active assertions about the given entities that the viewer may see; the join order is
-- fixed as in `drawn_claims`.
WITH placed AS MATERIALIZED (
    SELECT id FROM epistemic_assertions WHERE entity_id = ANY (:entities::bytea[])
)
SELECT s.id, s.entity_id, s.predicate, s.content, s.speaker, s.claim_id,
       coalesce(json_array_length(o.evidence), 0) AS evidence
FROM placed p CROSS JOIN LATERAL (
    SELECT q.* FROM assertions q JOIN live_rows m ON m.id = q.id
    WHERE q.id = p.id AND q.status = 'active'
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    LIMIT 1) s
LEFT JOIN ontology_proposals o ON o.id = s.proposal_id
ORDER BY s.asserted_at DESC, s.id LIMIT :limit;

-- name: count_proposals
-- The numbers of pending operations, and of those applied and failed since a time; each at most
-- `most`.
SELECT count(*) FILTER (WHERE status = 'pending') AS pending, count(*) FILTER (WHERE status = 'applied') AS applied,
       count(*) FILTER (WHERE status = 'failed') AS failed
FROM (VALUES ('pending', '-infinity'), ('applied', :since::timestamptz), ('failed', :since)) s (state, since)
CROSS JOIN LATERAL (SELECT p.status FROM ontology_proposals p
                    WHERE p.graph_id = ANY (:graphs::integer[]) AND p.status = s.state AND p.updated_at >= s.since
                    LIMIT :most) p;
