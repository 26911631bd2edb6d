-- A correction is a shared memory whose `corrects` names memories of other agents in its project.

-- name: involved
-- The corrections, and the memories that are marked as corrected.
SELECT id, corrects, corrected FROM memories WHERE corrected OR corrects IS NOT NULL;

-- name: verdicts
-- For each of these memories, the present mark and the oldest correction in force. A memory that its
-- own agent replaced stays so. On its home, a memory stays current for an author that cannot read the
-- correction. Of two memories that correct each other, the newer version wins.
SELECT o.id, o.superseded_by AS marked_by, o.superseded_at AS marked_at, n.id AS successor, n.expires_at,
       CASE WHEN n.id IS NOT NULL THEN greatest(n.created_at, o.created_at) END AS since
FROM memories o LEFT JOIN LATERAL (
    SELECT c.id, c.created_at, c.expires_at FROM live_rows c
    WHERE c.corrects @> ARRAY[o.id::bytea] AND c.corrects IS NOT NULL AND c.id <> o.id
      AND memory_shared(c, o.project_id, :now) AND c.user_id IS NOT DISTINCT FROM o.user_id
      AND o.kind = 'cell' AND o.visibility = 'global' AND o.source_type IS DISTINCT FROM 'store-item'
      AND NOT (coalesce(c.id::bytea = ANY (o.corrects), false) AND (o.hlc, o.id) > (c.hlc, c.id))
      AND NOT EXISTS (
          SELECT FROM agents a LEFT JOIN agents b ON b.agent_id = c.agent_id
          WHERE a.agent_id = o.agent_id AND a.agent_id <> c.agent_id
            AND NOT coalesce(a.project_id = o.project_id AND (
                a.read_policy = 'shared' OR (a.read_policy = 'group' AND a.policy_group = b.policy_group)), false))
    ORDER BY c.created_at, c.id LIMIT 1
) n ON true
WHERE o.id = ANY (:ids::bytea[]) AND (o.superseded_by IS NULL OR o.corrected);

-- name: mark
-- Mark memories as corrected, or as current for a successor of NULL; their versions stay. One whose
-- text was stored again meanwhile loses its hash, which is unique among current memories.
WITH locked AS MATERIALIZED (SELECT id FROM memories WHERE id = ANY (:ids::bytea[]) ORDER BY id FOR NO KEY UPDATE)
UPDATE memories m
SET superseded_by = v.successor, superseded_at = v.since, corrected = v.successor IS NOT NULL,
    content_hash = CASE WHEN v.successor IS NOT NULL OR m.dated OR m.source_id IS NOT NULL OR NOT EXISTS (
        SELECT FROM memories e
        WHERE e.content_hash = m.content_hash AND user_key(e.user_id) = user_key(m.user_id) AND e.id <> m.id
          AND e.agent_id IS NOT DISTINCT FROM m.agent_id AND e.kind = 'cell' AND e.source_id IS NULL
          AND e.deleted_at IS NULL AND e.visibility <> 'archived' AND (e.dated OR e.superseded_by IS NULL)
    ) AND NOT EXISTS (
        SELECT FROM memories e
        WHERE e.id = ANY (:ids::bytea[]) AND e.id > m.id AND (e.content_hash, e.agent_id) = (m.content_hash, m.agent_id)
    ) THEN m.content_hash END
FROM unnest(:ids::bytea[], :successors::bytea[], :times::timestamptz[]) AS v (id, successor, since)
JOIN locked l ON l.id = v.id
WHERE m.id = v.id AND (m.superseded_by IS NULL OR m.corrected);

-- name: claims
-- The corrections in force that name any of these memories.
SELECT c.project_id, c.user_id, c.corrects FROM live_rows c
WHERE c.corrects && :ids::bytea[] AND c.corrects IS NOT NULL AND memory_shared(c, c.project_id, :now);
