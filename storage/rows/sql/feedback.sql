-- What the knowledge graph learns from the contexts of a session.

-- name: mark_reviewed
-- Record that a session's contexts have been fed back; returns when that last happened.
UPDATE sessions s SET reviewed_at = :now
FROM (SELECT id, reviewed_at FROM sessions WHERE id = :id FOR UPDATE) old WHERE s.id = old.id
RETURNING old.reviewed_at;

-- name: count_end
-- Count the end of a session; returns the total.
UPDATE graphs SET session_ends = session_ends + 1 WHERE graph_id = :graph RETURNING session_ends;

-- name: confirm
-- Add the hits of each memory to the aspect of its most important current claim: itself, or one derived from it.
WITH chosen AS (
    SELECT c.aspect_id, sum(u.hits) AS hits FROM unnest(:ids::bytea[], :hits::integer[]) AS u (id, hits)
    CROSS JOIN LATERAL (
        SELECT aspect_id FROM claims
        WHERE id = ANY (ARRAY(SELECT memory_id::bytea FROM derived_memories WHERE source_id = u.id) || u.id)
          AND graph_id = :graph AND status = 'active'
        ORDER BY importance DESC, id LIMIT 1) c
    WHERE u.hits > 0 GROUP BY c.aspect_id
)
UPDATE entity_aspects p
SET weight = greatest(p.weight, :floor::real, least(p.weight + :delta::real * c.hits, :ceiling::real)), confirmed_at = :now
FROM chosen c WHERE p.id = c.aspect_id AND p.archived_at IS NULL;

-- name: decay
-- Lower the weights that nothing has changed, confirmed or lowered since a time, and that have no newer claim.
UPDATE entity_aspects p SET weight = greatest(:floor::real, weight - :rate::real), decayed_at = :now
WHERE graph_id = :graph AND archived_at IS NULL AND weight > :floor::real
  AND greatest(updated_at, confirmed_at, decayed_at) < :before
  AND NOT EXISTS (SELECT FROM claims c WHERE c.aspect_id = p.id AND c.status = 'active' AND c.updated_at >= :before);

-- name: compare
-- For each entity that the memories name or are claims of, compare those with hits with those without.
WITH about AS (
    SELECT n.entity_id, u.id, u.hits FROM unnest(:ids::bytea[], :hits::integer[]) AS u (id, hits)
    JOIN memory_entity_mentions n ON n.memory_id = u.id AND n.graph_id = :graph
    UNION
    SELECT p.entity_id, u.id, u.hits FROM unnest(:ids::bytea[], :hits::integer[]) AS u (id, hits)
    JOIN entity_attributes c ON c.id = u.id AND c.graph_id = :graph JOIN entity_aspects p ON p.id = c.aspect_id
)
INSERT INTO entity_comparisons (graph_id, entity_id, won, margin, created_at)
SELECT :graph, entity_id, bool_or(hits > 0), avg(CASE WHEN hits > 0 THEN 1 ELSE -1 END), :now FROM about GROUP BY entity_id
RETURNING entity_id;

-- name: trim
-- Keep only the newest comparisons of these entities, except under a legal hold.
DELETE FROM entity_comparisons WHERE id = ANY (ARRAY(
    SELECT c.id FROM unnest(:entities::bytea[]) AS e (id)
    CROSS JOIN LATERAL (SELECT id FROM entity_comparisons WHERE entity_id = e.id ORDER BY id DESC OFFSET :kept) c))
  AND NOT EXISTS (SELECT FROM graphs g WHERE g.graph_id = :graph AND is_held(NULL, g.agent_id, g.project_id));

-- name: comparisons
-- The comparisons of active entities since a time, oldest first; the entities that lose most come first.
SELECT e.id::bytea AS entity_id, e.name, array_agg(c.won ORDER BY c.id) AS wins, avg(c.margin)::float8 AS margin
FROM entity_comparisons c JOIN {seen_entities} e ON e.id = c.entity_id AND e.archived_at IS NULL
WHERE c.graph_id = ANY (:graphs::integer[]) AND c.created_at >= coalesce(:since::timestamptz, '-infinity')
GROUP BY e.id, e.name, e.canonical_name
HAVING count(*) >= :fewest ORDER BY avg(c.won::integer), e.canonical_name, e.id LIMIT :limit;

-- name: weights
-- Active aspects that were confirmed since a time, and those at the limits of the weight.
SELECT count(*) FILTER (WHERE confirmed_at >= :since) AS confirmed,
       count(*) FILTER (WHERE weight >= :ceiling::real) AS at_ceiling,
       count(*) FILTER (WHERE weight <= :floor::real) AS at_floor
FROM {seen_aspects} p WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL;
