-- Interests are learnt from general memories only.

-- name: shared_notes
-- The newest memories that an agent wrote on this node, and that its colleagues can read.
SELECT m.id, m.hlc, e.vector FROM live_rows m CROSS JOIN LATERAL (
    SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0
) e
WHERE m.agent_id = :agent_id AND is_general(m.user_id) AND m.origin_node = :origin AND coalesce({readable_by_colleagues}, false)
ORDER BY m.created_at DESC, m.first_hlc DESC LIMIT :limit;

-- name: other_notes
-- The others among its newest memories.
SELECT m.id, m.hlc, e.vector FROM (
    SELECT * FROM live_rows l
    WHERE l.agent_id = :agent_id AND is_general(l.user_id) AND l.kind = 'cell' AND l.origin_node = :origin
    ORDER BY l.created_at DESC, l.first_hlc DESC LIMIT :limit
) m CROSS JOIN LATERAL (
    SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0
) e
WHERE m.superseded_by IS NULL AND {is_searched} AND NOT coalesce({readable_by_colleagues}, false)
ORDER BY m.created_at DESC, m.first_hlc DESC;

-- name: sample_of_project
-- Shared memories in id order, which is random.
SELECT m.id, m.agent_id FROM memories m WHERE {compared} AND m.kind = 'cell' AND m.superseded_by IS NULL ORDER BY m.id LIMIT :limit;

-- name: sample_without_project
-- The same among the newest memories without a project.
SELECT m.id, m.agent_id FROM (
    SELECT id, agent_id, visibility, kind, user_id FROM memories
    WHERE project_id IS NULL ORDER BY created_at DESC, first_hlc DESC LIMIT :limit
) m WHERE m.visibility = 'global' AND m.kind = 'cell' AND m.user_id IS NULL ORDER BY m.id;

-- name: notes
-- Those of the given memories that are still shared, in the given order.
SELECT m.id, m.hlc, e.vector FROM unnest(:ids::bytea[]) WITH ORDINALITY AS g (id, place)
CROSS JOIN LATERAL (SELECT * FROM live_rows l WHERE l.id = g.id OFFSET 0) m
CROSS JOIN LATERAL (SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0) e
WHERE coalesce({readable_by_colleagues}, false)
ORDER BY g.place;

-- name: outdated
-- Those of the given versions that were edited, unshared or deleted.
SELECT g.id FROM unnest(:ids::bytea[], :versions::bigint[]) AS g (id, version)
WHERE NOT EXISTS (SELECT FROM live_rows m WHERE m.id = g.id AND m.hlc = g.version OFFSET 0);

-- name: written
-- How many shared memories each agent has written or changed in the transactions that `since` does
-- not see; 0 if only others. So a write counts once, even while an older transaction stays open.
-- Every row has the present snapshot. If nobody has written, there is one row without an agent.
WITH bounds AS MATERIALIZED (
    SELECT pg_snapshot_xmax(s) AS first, ARRAY(SELECT pg_snapshot_xip(s)) AS running,
           pg_snapshot_xmax(pg_current_snapshot()) AS next
    FROM coalesce(:since::text::pg_snapshot, pg_current_snapshot()) AS s
)
SELECT pg_current_snapshot()::text AS snapshot, w.agent_id, w.project_id, w.shared
FROM bounds b LEFT JOIN LATERAL (
    SELECT agent_id, project_id, count(*) FILTER (WHERE visibility = 'global') AS shared FROM (
        SELECT agent_id, project_id, visibility, kind, user_id FROM memories
        WHERE changed >= b.first AND changed < b.next
        UNION ALL
        SELECT agent_id, project_id, visibility, kind, user_id FROM memories
        WHERE changed = ANY (b.running)
        OFFSET 0
    ) m
    WHERE kind = 'cell' AND user_id IS NULL
    GROUP BY agent_id, project_id
) w ON true;
