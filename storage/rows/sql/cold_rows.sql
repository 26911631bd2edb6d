-- What the cold index reads to follow the rows, and the rows of its candidates.

-- name: changes
-- The present snapshot, with the ids of the rows written and the keys of those deleted by
-- transactions that it sees and `since` does not. `is_complete` is false if the database lacks `mark`,
-- has gone back behind `since`, or has dropped such deletions. See `generations.fetch_changes`.
WITH bounds AS MATERIALIZED (
    SELECT pg_snapshot_xmin(s) AS oldest, pg_snapshot_xmax(s) AS first,
           ARRAY(SELECT pg_snapshot_xip(s)) AS running, pg_snapshot_xmax(pg_current_snapshot()) AS next
    FROM coalesce(:since::text::pg_snapshot, pg_current_snapshot()) AS s
)
SELECT coalesce(:snapshot::text, pg_current_snapshot()::text) AS snapshot,
       extract(epoch FROM pg_postmaster_start_time())::text AS server,
       (SELECT uuid_send(id) || int8send(marks) FROM generations WHERE xmin = changed::xid
        ORDER BY server DESC LIMIT 1) AS newest_mark,
       (:mark::bytea IS NULL OR has_mark(:mark::bytea)) AND b.first <= b.next AND NOT EXISTS (
           SELECT FROM node_state n
           WHERE n.key = 'deletions_dropped' AND encode(n.value, 'escape')::xid8 >= b.oldest
             AND encode(n.value, 'escape')::xid8 < b.next) AS is_complete,
       (SELECT coalesce(string_agg(w.id, ''::bytea), ''::bytea) FROM (
            SELECT id FROM memories WHERE changed >= b.first AND changed < b.next
            UNION ALL SELECT id FROM memories WHERE changed = ANY (b.running)) w) AS written,
       ARRAY(SELECT key FROM deleted_memories WHERE changed >= b.first AND changed < b.next
             UNION ALL SELECT key FROM deleted_memories WHERE changed = ANY (b.running)) AS deleted
FROM bounds b WHERE :snapshot::text IS NOT NULL OR NOT pg_is_in_recovery();

-- name: ids_after
-- The ids of the next rows, concatenated.
SELECT coalesce(string_agg(id, ''::bytea ORDER BY id), ''::bytea) FROM (
    SELECT id::bytea FROM memories WHERE id::bytea > :after::bytea ORDER BY memories.id LIMIT :limit
) page;

-- name: entries
-- One row for each of the first ids, until their texts have `characters`. Its columns are NULL
-- unless the memory can be a hit.
WITH asked AS MATERIALIZED (
    SELECT a.place, m.*, sum(m.size) OVER (ORDER BY a.place) - m.size AS before
    FROM unnest((SELECT :ids::bytea[])) WITH ORDINALITY AS a (id, place)
    LEFT JOIN LATERAL (
        SELECT w.id, w.agent_id, w.project_id, w.content, w.indexed_chars, w.visibility, w.superseded_by,
               w.created_at, w.expires_at, w.importance, w.kind, w.type, w.tags, w.who, w.pinned,
               w.scope_label, w.source_type, w.source_id, w.sequence, w.metadata, w.user_id, w.position,
               w.original, greatest(w.indexed_chars, octet_length(w.original)) AS size
        FROM memories w
        WHERE w.id = a.id AND w.kind <> 'agent' AND w.visibility <> 'archived'
          AND EXISTS (SELECT FROM live_rows m WHERE m.id = a.id AND {is_searched} OFFSET 0)
        OFFSET 0
    ) m ON true
)
SELECT id, agent_id, project_id, left(content, indexed_chars),
       (SELECT e.vector FROM embeddings e WHERE e.memory_id = asked.id AND e.model = :model),
       visibility = 'global', superseded_by IS NOT NULL,
       floor(extract(epoch FROM created_at) * 1000)::bigint, ceil(extract(epoch FROM expires_at) * 1000)::bigint,
       importance, kind, type, tags, who, pinned, scope_label, source_type, source_id, sequence,
       metadata::text, user_id, position, original
FROM asked
WHERE place < coalesce((SELECT min(place) FROM asked WHERE before >= :characters::bigint), 2147483647)
ORDER BY place;

-- name: candidates
-- Those of the given memories that are live, with their cosines.
SELECT m.*, (
    SELECT dot_product(e.vector, :vector) FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model
) AS score
FROM unnest((SELECT :ids::bytea[])) AS a (id) CROSS JOIN LATERAL (
    SELECT m.* FROM live_rows m WHERE m.id = a.id OFFSET 0
) m;

-- name: records
-- Those of the given memories that are live, with the fields of a hit; with cosines if `scored`.
SELECT m.*, (
    SELECT dot_product(e.vector, :vector) FROM embeddings e
    WHERE :scored::boolean AND e.memory_id = m.id AND e.model = :model
) AS score
FROM unnest((SELECT :ids::bytea[])) AS a (id) CROSS JOIN LATERAL (
    SELECT m.id, m.kind, m.agent_id, m.project_id, m.visibility, m.content, m.created_at, m.type, m.tags,
           m.importance, m.origin_node, m.hlc, m.updated_at,
           m.source_type, m.source_id, m.sequence, m.position, m.metadata, m.scope_label, m.who, m.pinned,
           m.superseded_by IS NOT NULL AS superseded, m.expires_at, m.superseded_at, m.restated_at, m.user_id,
           m.corrects IS NOT NULL AS is_successor, m.held_from
    FROM live_rows m WHERE m.id = a.id OFFSET 0
) m;

-- name: drop_deletions
-- Drop the deletions that are a day old and that a snapshot sees, and record the newest of them.
-- Those from the future were restored from a backup of another cluster.
WITH dropped AS (
    DELETE FROM deleted_memories
    WHERE changed < pg_snapshot_xmin(:snapshot::text::pg_snapshot) AND deleted_at < now() - interval '1 day'
       OR changed >= pg_snapshot_xmax(pg_current_snapshot())
    RETURNING changed
)
INSERT INTO node_state (key, value)
SELECT 'deletions_dropped', convert_to(max(changed)::text, 'UTF8') FROM dropped
WHERE changed < pg_snapshot_xmax(pg_current_snapshot()) HAVING count(*) > 0
ON CONFLICT (key) DO UPDATE SET value = excluded.value;

-- name: nearest
-- The memories with the nearest vectors of these agents, by a scan; for use without the cold index.
SELECT e.memory_id FROM embeddings e
WHERE (:agents::bytea[] IS NULL OR e.agent_id = ANY (:agents::bytea[])) AND coalesce(e.model = :model, false)
ORDER BY dot_product(e.vector, :vector) DESC, e.memory_id LIMIT :limit;

-- name: count
-- The number of vectors of these agents.
SELECT count(*) FROM embeddings e WHERE :agents::bytea[] IS NULL OR e.agent_id = ANY (:agents::bytea[]);
