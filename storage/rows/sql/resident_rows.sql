-- Comparisons of the stored rows with the hot graph, the HNSW index in memory.

-- name: stamp
-- The state of the database for a snapshot of the hot graph: the server, oldest running
-- transaction, newest tombstone or fence, ledger size.
SELECT extract(epoch FROM pg_postmaster_start_time())::text AS server,
       pg_snapshot_xmin(pg_current_snapshot())::text::bigint AS xid,
       greatest(coalesce((SELECT max(recv_seq) FROM tombstones), 0),
                coalesce((SELECT max(recv_seq) FROM fences), 0)) AS recv_seq,
       coalesce((SELECT size FROM ledger_head), 0) AS ledger_seq;

-- name: live_count
-- The number of unexpired live rows with a vector, up to a limit.
SELECT count(*) FROM (
    SELECT FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
    WHERE m.expires_at IS NULL OR m.expires_at > :now LIMIT :limit
) f;

-- name: compared
-- Those of the ids that have an unexpired live row, concatenated, and those among them that were
-- written by a transaction that had not ended at `xid`. Only the memory's row is checked: a vector
-- changes only with its memory, while its own row also changes with its cluster. Beyond 2 * 10^9
-- transactions the comparison would wrap around, so all rows count as written. The conditions are
-- those of `live_rows`, which lacks `xmin`; a join would read each row twice.
SELECT string_agg(m.id, ''::bytea) AS live, string_agg(m.id, ''::bytea) FILTER (
    WHERE (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint - :xid::bigint > 2000000000)
       OR age(m.xmin) <= (SELECT age((:xid::bigint & 4294967295)::text::xid))) AS written
FROM memories m
WHERE m.id = ANY (:ids::bytea[]) AND m.deleted_at IS NULL AND (m.expires_at IS NULL OR m.expires_at > :now)
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);

-- name: live_sample
-- The first ids of unexpired live rows with a vector, concatenated; ids are random.
SELECT string_agg(f.id, ''::bytea) FROM (
    SELECT m.id::bytea FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
    WHERE m.expires_at IS NULL OR m.expires_at > :now ORDER BY m.id LIMIT 1000
) f;

-- name: written_since
-- The last unexpired live rows with a vector that were written since a transaction, concatenated.
SELECT string_agg(f.id, ''::bytea) FROM (
    SELECT w.id::bytea FROM memories w CROSS JOIN LATERAL (
        SELECT FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
        WHERE m.id = w.id AND (m.expires_at IS NULL OR m.expires_at > :now) OFFSET 0
    ) m
    WHERE w.changed >= :xid::bigint::text::xid8
      AND w.changed < pg_snapshot_xmax(pg_current_snapshot())  -- not restored from another cluster
    ORDER BY w.changed DESC LIMIT :limit
) f;

-- name: live_page
-- Live rows with their vectors after an id.
SELECT m.*, e.vector FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
WHERE :after::bytea IS NULL OR m.id > :after
ORDER BY m.id LIMIT :limit;

-- name: without_vector
-- Live rows without a vector of the model, after an id. Summaries, and key-value items without
-- searchable text, never have one and are left out.
SELECT m.* FROM live_rows m
WHERE m.storage_form IS DISTINCT FROM ''
  AND NOT EXISTS (SELECT FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model)
  AND NOT EXISTS (SELECT FROM clusters c WHERE c.aggregate_id = m.id)
  AND (:after::bytea IS NULL OR m.id > :after)
ORDER BY m.id LIMIT :limit;

-- name: orphans
-- Vectors without a memory.
SELECT e.memory_id FROM embeddings e
WHERE NOT EXISTS (SELECT FROM memories m WHERE m.id = e.memory_id)
ORDER BY e.memory_id LIMIT :limit;

-- name: with_wrong_owner
-- Vectors whose agent or project differs from that of their memory.
SELECT e.memory_id FROM embeddings e JOIN memories m ON m.id = e.memory_id
WHERE (e.agent_id, coalesce(e.project_id, ''::bytea))
      IS DISTINCT FROM (m.agent_id, coalesce(m.project_id, ''::bytea))
ORDER BY e.memory_id LIMIT :limit;

-- name: correct_owner
-- Copy agent and project from memories to their vectors.
UPDATE embeddings e SET agent_id = m.agent_id, project_id = m.project_id
FROM memories m WHERE m.id = e.memory_id AND e.memory_id = ANY (:ids::bytea[]);

-- name: states
-- Why memories are not live: no row, soft-deleted, tombstoned, or of an erased agent or project.
SELECT asked.id,
       m.id IS NOT NULL AS has_row,
       m.deleted_at IS NOT NULL AS deleted,
       EXISTS (SELECT FROM tombstones t WHERE t.memory_id = asked.id) AS tombstoned,
       m.id IS NOT NULL AND EXISTS (
           SELECT FROM scopes s
           WHERE (s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
              OR (s.kind = 'project' AND s.ext_id = m.project_id
                  AND s.closed_epoch >= m.project_epoch)) AS fenced
FROM unnest(:ids::bytea[]) AS asked (id) LEFT JOIN memories m ON m.id = asked.id;

-- name: delete_orphans
-- Delete vectors without a memory.
DELETE FROM embeddings e WHERE e.memory_id = ANY (:ids::bytea[])
  AND NOT EXISTS (SELECT FROM memories m WHERE m.id = e.memory_id);
