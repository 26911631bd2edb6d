-- name: walk
-- One step of a traversal: the start entities and those that they link to, with the active claims of
-- those at the distance `hop`. Start entities are the pinned ones plus the first of these sets that is
-- not empty: the given ids, projects with a folder in their name, matches of a name or alias, the
-- checkpoint of the session. Memories whose hints match the query's words come last.
-- Constraints come first and count toward no limit. Then claims come before the memories that mention
-- an entity. The filters apply to claims and memories before any limit.
WITH readable AS MATERIALIZED (
    {readable_graphs}
), matched AS MATERIALIZED (
    SELECT id::bytea AS id, 0 AS kind FROM entities
    WHERE graph_id = ANY ((SELECT ids FROM readable)::integer[]) AND pinned_at IS NOT NULL AND archived_at IS NULL
    UNION ALL
    SELECT id, 1 FROM entities
    WHERE id = ANY (:given::bytea[]) AND graph_id = ANY ((SELECT ids FROM readable)::integer[]) AND archived_at IS NULL
    UNION ALL
    (SELECT e.id, 2 FROM entities e CROSS JOIN unnest(:folders::text[]) f
     WHERE e.graph_id = ANY ((SELECT ids FROM readable)::integer[]) AND e.entity_type = 'project' AND e.archived_at IS NULL
       AND position(translate(f, '-_', '  ') IN translate(e.canonical_name, '-_', '  ')) > 0
     ORDER BY e.mentions DESC, e.id LIMIT :in_folder)
    UNION ALL
    SELECT id, 3 FROM entities
    WHERE graph_id = ANY ((SELECT ids FROM readable)::integer[]) AND canonical_name = ANY (:names::text[])
      AND archived_at IS NULL
    UNION ALL
    SELECT e.id, 3 FROM entity_aliases a JOIN entities e ON e.id = a.entity_id AND e.archived_at IS NULL
    WHERE a.graph_id = ANY ((SELECT ids FROM readable)::integer[]) AND a.canonical_alias = ANY (:names::text[])
      AND (a.graph_id <> ALL ((SELECT foreign_ids FROM readable)::integer[]) OR is_global_text(a.source_id))
    UNION ALL
    SELECT e.id, 4 FROM sessions s JOIN entities e ON e.id = ANY (s.checkpoint) AND e.archived_at IS NULL
    WHERE s.agent_id = :agent_id AND s.key = :session::text AND s.user_id IS NOT DISTINCT FROM :user_id::text
      AND e.graph_id = ANY ((SELECT ids FROM readable)::integer[])
), starts AS MATERIALIZED (
    SELECT s.id, s.kind FROM matched s JOIN entities e ON e.id = s.id
    WHERE e.graph_id <> ALL ((SELECT foreign_ids FROM readable)::integer[]) OR is_global_entity(e.id, e.source_id)
), focal AS MATERIALIZED (
    SELECT e.id::bytea AS id, e.name, s.kind FROM entities e
    JOIN (SELECT id, max(kind) AS kind FROM starts
          WHERE kind = 0 OR kind = (SELECT min(kind) FROM starts WHERE kind > 0) GROUP BY id) s ON s.id = e.id
    ORDER BY e.pinned_at DESC NULLS LAST, e.updated_at DESC, e.id LIMIT :focal
), visited AS MATERIALIZED (
    SELECT id, name, 0 AS hop, kind FROM focal
    UNION ALL
    SELECT DISTINCT t.id::bytea, t.name, 1, 0 FROM focal f
    CROSS JOIN LATERAL (
        SELECT d.target_entity_id FROM entity_dependencies d
        JOIN entities o ON o.id = d.target_entity_id AND o.archived_at IS NULL
        WHERE d.source_entity_id = f.id AND d.graph_id = ANY ((SELECT ids FROM readable)::integer[])
          AND CASE WHEN :filter_as_of::timestamptz IS NULL THEN d.archived_at IS NULL
                   ELSE link_held_at(d, :filter_as_of) END
          AND d.strength * d.confidence >= :min_strength AND d.confidence >= :min_confidence
          AND (d.graph_id <> ALL ((SELECT foreign_ids FROM readable)::integer[]) OR is_global_text(d.memory_id))
        ORDER BY d.strength * d.confidence DESC, d.id LIMIT :branching) l
    JOIN entities t ON t.id = l.target_entity_id
    WHERE t.id NOT IN (SELECT id FROM focal)
), found AS MATERIALIZED (
    SELECT c.id, v.name AS entity, v.hop, c.kind, c.content, c.importance,
           concat_ws(' / ', v.name, p.name, nullif(c.group_key, 'general'), c.claim_key) AS path,
           row_number() OVER (PARTITION BY c.aspect_id, c.kind ORDER BY c.importance DESC, c.id) AS place
    FROM visited v
    CROSS JOIN LATERAL (SELECT p.id, p.name, row_number() OVER (ORDER BY p.weight DESC, p.id) AS rank
                        FROM entity_aspects p WHERE p.entity_id = v.id AND p.archived_at IS NULL) p
    JOIN claims_at(:filter_as_of) c ON c.aspect_id = p.id AND c.status = 'active'
        AND c.graph_id = ANY ((SELECT ids FROM readable)::integer[])
        AND (c.graph_id <> ALL ((SELECT foreign_ids FROM readable)::integer[]) OR is_global_text(c.id))
        AND (NOT :is_filtered::boolean OR EXISTS (
            SELECT FROM live_rows m WHERE m.id = c.id AND {filters} OFFSET 0))
    WHERE v.hop = :hop AND (c.kind = 'constraint' OR p.rank <= :aspects)
), texts AS (
    SELECT DISTINCT ON (m.id) m.id, v.name AS entity, v.hop, m.importance
    FROM visited v
    CROSS JOIN LATERAL (
        SELECT n.memory_id FROM memory_entity_mentions n
        WHERE n.entity_id = v.id AND (NOT :is_filtered::boolean OR EXISTS (
            SELECT FROM live_rows m WHERE m.id = n.memory_id AND {filters} OFFSET 0))
          AND (n.graph_id <> ALL ((SELECT foreign_ids FROM readable)::integer[]) OR is_global_text(n.memory_id))
        LIMIT :texts) n
    JOIN memories m ON m.id = n.memory_id
    WHERE v.hop = :hop AND m.id <> ALL (:known::bytea[]) AND m.deleted_at IS NULL AND m.visibility <> 'archived'
      AND (m.superseded_by IS NULL OR :filter_as_of IS NOT NULL)
      AND true_at(greatest(m.created_at, m.held_from), m.superseded_at, :filter_as_of)
      AND NOT EXISTS (SELECT FROM entity_attributes c JOIN entity_aspects p ON p.id = c.aspect_id
                      WHERE c.id = m.id AND p.entity_id IN (SELECT id FROM visited))
    ORDER BY m.id, v.hop, v.id
), hinted AS (
    SELECT h.memory_id AS id, max(w.match)::real AS match FROM memory_hints h
    CROSS JOIN LATERAL (
        SELECT count(DISTINCT t.word) / sqrt(greatest(h.words * :words::integer, count(DISTINCT t.word) ^ 2)) AS match
        FROM unnest(:terms::text[], :term_words::integer[]) AS t (term, word) WHERE t.term = ANY (h.terms)) w
    JOIN memories m ON m.id = h.memory_id AND m.deleted_at IS NULL
    WHERE h.terms && :terms::text[] AND h.graph_id = ANY ((SELECT ids FROM readable)::integer[])
      AND (h.graph_id <> ALL ((SELECT foreign_ids FROM readable)::integer[]) OR m.visibility = 'global')
      AND w.match >= :min_match::float8 AND (NOT :is_filtered::boolean OR EXISTS (
            SELECT FROM live_rows m WHERE m.id = h.memory_id AND {filters} OFFSET 0))
    GROUP BY h.memory_id ORDER BY 2 DESC, 1 LIMIT :hinted
), others AS (
    SELECT id, entity, hop, kind, content, importance, path, 1 AS part FROM found
    WHERE kind = 'attribute' AND place <= :per_aspect
    UNION ALL
    SELECT id, entity, hop, 'text', NULL, importance, '', 2 FROM texts
    ORDER BY hop, part, importance DESC, id LIMIT :limit
)
SELECT id, entity, hop, kind, content, importance, path, start FROM (
    SELECT id, name AS entity, hop, 'entity' AS kind, NULL AS content, 0::real AS importance, '' AS path, kind AS start,
           -1 AS part FROM visited
    UNION ALL
    SELECT id, entity, hop, kind, content, importance, path, 0, 0 FROM found WHERE kind = 'constraint'
    UNION ALL
    SELECT id, entity, hop, kind, content, importance, path, 0, part FROM others
    UNION ALL
    SELECT id, '', 0, 'hint', NULL, match, '', 0, 3 FROM hinted
) known
ORDER BY part > 0, hop, part, importance DESC, id;
