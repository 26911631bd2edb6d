-- name: described
-- The memories that this node has announced in a project, newest first; the input of the digest
-- (compact summary) by which members route questions.
SELECT m.id, m.hlc, m.expires_at, left(coalesce(m.storage_form, m.content), :characters) AS text, e.vector
FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
WHERE memory_announced(m, :project_id, :now) AND m.announced_at IS NOT NULL AND m.origin_node = :node_id
  AND m.kind = 'cell'
ORDER BY m.created_at DESC, m.id LIMIT :limit;

-- name: described_copies
-- As `described`, for the copies of these agents' memories.
SELECT m.id, m.hlc, m.expires_at, left(coalesce(m.storage_form, m.content), :characters) AS text, e.vector
FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
WHERE memory_announced(m, :project_id, :now) AND m.announced_at IS NOT NULL AND m.agent_id = ANY (:agents::bytea[])
  AND m.origin_node <> :node_id AND m.kind = 'cell'
ORDER BY m.created_at DESC, m.id LIMIT :limit;

-- name: for_reply
-- Announced memories with their vectors and, while it is kept, the signed diff of this version.
SELECT m.*, e.vector, d.body, d.sig
FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
LEFT JOIN LATERAL (SELECT body, sig FROM diffs WHERE memory_id = m.id AND hlc = m.hlc AND model = :model LIMIT 1) d ON true
WHERE m.id = ANY (:ids::bytea[]) AND memory_shared(m, :project_id, :now) AND m.announced_at IS NOT NULL
  AND (m.superseded_by IS NULL OR NOT EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = m.id AND w.hlc >= m.hlc OFFSET 0));

-- name: outdated
-- The positions, from 0, of the given versions of a project's memories that were forgotten, erased
-- or withdrawn, or have a newer version here.
SELECT t.place - 1 AS place
FROM unnest(:ids::bytea[], :agents::bytea[], :handles::bytea[], :agent_epochs::int[], :project_epochs::int[],
            :versions::bigint[])
     WITH ORDINALITY AS t (id, agent_id, handle, agent_epoch, project_epoch, version, place)
WHERE EXISTS (SELECT FROM tombstones s
              WHERE (s.memory_id, s.agent_handle, s.project_id) = (t.id, t.handle, :project_id::bytea))
   OR EXISTS (SELECT FROM withdrawals w WHERE (w.memory_id, w.agent_id) = (t.id, t.agent_id) AND w.hlc >= t.version)
   OR EXISTS (SELECT FROM memories m WHERE m.id = t.id AND (m.hlc > t.version OR m.deleted_at IS NOT NULL))
   OR EXISTS (SELECT FROM fences f
              WHERE (f.scope_handle = t.handle AND (f.epoch_floor >= t.agent_epoch OR f.hlc_floor >= t.version))
                 OR (f.scope_handle = :project_handle::bytea
                     AND (f.epoch_floor >= t.project_epoch OR f.hlc_floor >= t.version)))
   OR EXISTS (SELECT FROM scopes s
              WHERE (s.handle = t.handle AND s.closed_epoch >= t.agent_epoch)
                 OR (s.handle = :project_handle::bytea AND s.closed_epoch >= t.project_epoch));

-- name: count_copies
-- The number of live memories of these agents in a project, at most `limit`.
SELECT count(*) FROM (
    SELECT FROM live_rows WHERE agent_id = ANY (:agents::bytea[]) AND project_id = :project_id LIMIT :limit
) found;
