-- The texts in a person's copy of their data: memories in any state, and logged queries.

-- name: entries
-- The place and size of each text after an id, without the text. Agents and users can choose the
-- same key for different conversations, so a series is of all three.
SELECT m.id::bytea AS id,
       CASE WHEN m.source_type IN ('ontology', 'session-summary') THEN 'facts'
            WHEN m.sequence IS NOT NULL AND 'turn' IN (m.type, m.source_type) THEN 'conversations'
            ELSE 'notes' END AS section,
       substr(sha256(m.agent_id || convert_to(coalesce(m.user_id, '') || E'\n' || m.sequence, 'UTF8')), 1, 16) AS series,
       m.created_at, coalesce(m.position, 0) AS position,
       octet_length(coalesce(m.original, m.content)) + coalesce(octet_length(m.metadata::text), 0) AS size,
       m.origin_node = :node_id AS is_original
FROM memories m
WHERE m.kind = 'cell' AND m.id > :after::bytea AND (:ids::bytea[] IS NULL OR m.id = ANY (:ids)) AND {is_personal}
UNION ALL
SELECT m.question_id, 'queries', NULL, m.created_at, 0, octet_length(m.query), true
FROM recall_log m
WHERE m.question_id > :after::bytea AND (:ids::bytea[] IS NULL OR m.question_id = ANY (:ids)) AND {is_personal}
ORDER BY id LIMIT :limit;

-- name: texts
-- These texts. Rows that a tombstone or an erasure hides are not in `live_rows`, and count as deleted.
SELECT m.id::bytea AS id, m.agent_id::bytea, m.who, m.created_at, coalesce(m.original, m.content) AS text,
       CASE WHEN m.restricted_at IS NOT NULL THEN 'restricted'
            WHEN NOT EXISTS (SELECT FROM live_rows l WHERE l.id = m.id) THEN 'deleted'
            WHEN m.expires_at <= :now THEN 'expired'
            WHEN m.visibility = 'archived' THEN 'archived'
            WHEN m.superseded_by IS NOT NULL THEN 'superseded'
            ELSE 'live' END AS state,
       m.expires_at, m.source_type IS NOT DISTINCT FROM 'session-summary' AS is_summary,
       e.name AS entity, a.claim_key, a.holds_from, a.holds_until, m.tags, m.metadata::text AS metadata,
       m.sequence, CASE WHEN m.source_type = 'store-item' THEN m.source_id END AS item_key,
       ARRAY(SELECT h.old_content FROM memory_history h
             WHERE h.memory_id = m.id AND h.event = 'updated' AND h.old_content <> coalesce(m.original, m.content)
             ORDER BY h.id) AS earlier
FROM memories m
LEFT JOIN entity_attributes a ON a.id = m.id
LEFT JOIN entity_aspects s ON s.id = a.aspect_id
LEFT JOIN entities e ON e.id = s.entity_id
WHERE m.kind = 'cell' AND m.id = ANY (:ids::bytea[]) AND {is_personal}
UNION ALL
SELECT m.question_id, m.agent_id, NULL, m.created_at, m.query, 'live', NULL, false, NULL, NULL, NULL, NULL, '{}', NULL,
       NULL, NULL, '{}'
FROM recall_log m
WHERE m.question_id = ANY (:ids::bytea[]) AND {is_personal};

-- name: memory_ids
-- The memories among them.
SELECT m.id FROM memories m
WHERE m.kind = 'cell' AND (:ids::bytea[] IS NULL OR m.id = ANY (:ids)) AND {is_personal} ORDER BY m.id;
