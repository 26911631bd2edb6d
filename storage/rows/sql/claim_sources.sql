-- What claims say about the texts that they come from: when those were said, and what of them has ended.
-- Sub-selects hide the sizes of arrays, so that PostgreSQL keeps one plan. Planning takes many times as long as running.

-- name: versions
-- The given live memories and all that have superseded them in turn. For one that was derived from texts, `said_at` is the
-- time of the text that it quotes, or of the last one that it summarises.
WITH RECURSIVE chain AS (
    SELECT id::bytea, superseded_by::bytea FROM memories WHERE id = ANY ((SELECT :ids::bytea[])::bytea[])
    UNION
    SELECT m.id::bytea, m.superseded_by::bytea FROM chain c JOIN memories m ON m.id = c.superseded_by
)
SELECT m.*, a.holds_from, a.holds_until, a.id IS NULL AND m.stated_in IS NOT NULL AS is_copied_claim,
       coalesce(said.source_id, copied.id) AS quoted_id, coalesce(said.created_at, copied.created_at, m.created_at) AS said_at,
       coalesce(said.position, copied.position) AS said_position,
       m.type = 'summary' AND EXISTS (
           SELECT FROM graphs g WHERE g.graph_id = said.graph_id AND g.summary_id = m.id) AS is_about_graph
FROM chain c CROSS JOIN LATERAL (SELECT * FROM live_rows WHERE id = c.id OFFSET 0) m
LEFT JOIN entity_attributes a ON a.id = m.id
LEFT JOIN LATERAL (
    SELECT d.source_id::bytea, d.graph_id, s.created_at, s.position
    FROM derived_memories d JOIN memories s ON s.id = d.source_id
    WHERE d.memory_id = m.id AND (d.is_quoted OR m.type = 'summary') ORDER BY s.created_at DESC LIMIT 1
) said ON true
LEFT JOIN LATERAL (
    SELECT s.id::bytea, s.created_at, s.position FROM memories s WHERE s.id = m.stated_in AND a.id IS NULL OFFSET 0
) copied ON true;

-- name: note_sources
-- Copy from the graph which text each claim quotes.
UPDATE memories m SET stated_in = d.source_id, stated_as = a.claim_key
FROM entity_attributes a JOIN derived_memories d ON d.memory_id = a.id AND d.is_quoted
WHERE m.id = ANY (:ids::bytea[]) AND m.stated_in IS NULL AND a.id = m.id;

-- name: stated_claims
-- The claims of the given memories, if one of them is superseded or has an end. A memory has the claims that quote it.
-- It may also repeat those of the turns that it follows, and of the texts that it was derived from.
-- The claims of another node are in no graph here, and name their text themselves.
WITH texts AS (
    SELECT id AS memory_id, id AS source_id FROM unnest((SELECT :ids::bytea[])) AS id
    UNION ALL
    SELECT r.id, p.id FROM memories r CROSS JOIN LATERAL (
        SELECT p.id FROM memories p
        WHERE p.sequence = r.sequence AND user_key(p.user_id) = user_key(r.user_id) AND p.agent_id = r.agent_id
          AND p.position BETWEEN r.position - :turns_before::integer AND r.position - 1 OFFSET 0) p
    WHERE r.id = ANY ((SELECT :replies::bytea[])::bytea[])
    UNION ALL
    SELECT memory_id, source_id FROM derived_memories WHERE memory_id = ANY ((SELECT :paraphrases::bytea[])::bytea[])
), stated AS (
    SELECT t.memory_id::bytea, t.source_id::bytea, a.id::bytea AS claim_id, a.claim_key, a.aspect_id,
           bool_or(m.superseded_by IS NOT NULL OR a.holds_until IS NOT NULL) OVER (PARTITION BY t.source_id) AS has_ended_one
    FROM texts t
    CROSS JOIN LATERAL (SELECT memory_id FROM derived_memories WHERE source_id = t.source_id AND is_quoted OFFSET 0) d
    CROSS JOIN LATERAL (SELECT * FROM entity_attributes WHERE id = d.memory_id OFFSET 0) a
    CROSS JOIN LATERAL (SELECT superseded_by FROM live_rows WHERE id = a.id OFFSET 0) m
    UNION ALL
    SELECT t.memory_id::bytea, t.source_id::bytea, c.id::bytea, c.stated_as, NULL,
           bool_or(c.superseded_by IS NOT NULL OR EXISTS (SELECT FROM unnest(c.tags) AS tag WHERE tag LIKE 'until:%'))
           OVER (PARTITION BY t.source_id)
    FROM texts t CROSS JOIN LATERAL (
        SELECT c.id, c.stated_as, c.superseded_by, c.tags FROM live_rows c
        WHERE c.stated_in = t.source_id AND c.stated_in IS NOT NULL
          AND c.agent_id = (SELECT agent_id FROM memories WHERE id = t.source_id)
          AND NOT EXISTS (SELECT FROM entity_attributes WHERE id = c.id OFFSET 0) OFFSET 0) c
)
SELECT s.memory_id, s.source_id, s.claim_id, s.claim_key,
       coalesce((SELECT e.name FROM entity_aspects p JOIN entities e ON e.id = p.entity_id WHERE p.id = s.aspect_id), '') AS entity
FROM stated s WHERE s.has_ended_one ORDER BY s.claim_id;

-- name: cosines
-- The cosines between memories and a vector.
SELECT memory_id::bytea, dot_product(vector, :vector) AS cosine FROM embeddings
WHERE memory_id = ANY (:ids::bytea[]) AND model = :model;
