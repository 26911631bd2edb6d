-- Shared memories of this node that too few other members have confirmed.

-- name: page_end
-- The id of the memory that ends a page of `size` after an id; NULL on the last page.
SELECT (SELECT id FROM memories WHERE id::bytea > :after::bytea ORDER BY id OFFSET :size - 1 LIMIT 1);

-- name: page
-- Those in a range of ids that fewer than `least` members store, and that a linked one lacks.
SELECT m.id, m.agent_id, m.user_id IS NOT NULL AS of_user, {is_binding} AS is_binding, e.vector, held.peers,
       (SELECT d.diff_id FROM diffs d WHERE d.memory_id = m.id AND d.hlc = m.hlc AND d.model = :model LIMIT 1)
FROM live_rows m
CROSS JOIN LATERAL (
    SELECT ARRAY(SELECT h.peer_id::bytea FROM holders h
                 WHERE h.memory_id = m.id AND h.state = 'stored' AND h.peer_id::bytea = ANY (:members::bytea[])) AS peers
    OFFSET 0
) held
CROSS JOIN LATERAL (SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0) e
WHERE m.id::bytea > :after::bytea AND m.id::bytea <= :upto::bytea
  AND memory_shared(m, :project_id, :now) AND m.superseded_by IS NULL AND (:with_users OR m.user_id IS NULL)
  AND m.announced_at IS NOT NULL AND m.origin_node = :node_id
  AND m.kind = 'cell' AND cardinality(held.peers) < :least AND NOT held.peers @> :linked::bytea[]
ORDER BY m.id;

-- name: count_only_here
-- The number of those that no member stores, at most `limit`.
SELECT count(*) FROM (
    SELECT FROM live_rows m
    WHERE memory_announced(m, :project_id, :now) AND m.announced_at IS NOT NULL AND m.origin_node = :node_id
      AND m.kind = 'cell'
      AND NOT EXISTS (SELECT FROM holders h
                      WHERE h.memory_id = m.id AND h.state = 'stored' AND h.peer_id::bytea = ANY (:members::bytea[]))
    LIMIT :limit
) found;

-- name: only_here_between
-- Those in a range of ids that no member stores.
SELECT m.id, m.announced_at FROM live_rows m
WHERE m.id::bytea > :after::bytea AND m.id::bytea <= :upto::bytea AND {only_here};

-- name: only_here_among
-- Those that no member stores, among some ids and the rows that were written since a transaction.
SELECT m.id, m.announced_at
FROM (SELECT unnest(:ids::bytea[]) AS id
      UNION
      SELECT id::bytea FROM memories
      WHERE changed >= :since::bigint::text::xid8 AND changed < pg_snapshot_xmax(pg_current_snapshot())) given
CROSS JOIN LATERAL (SELECT m.id, m.announced_at FROM live_rows m WHERE m.id::bytea = given.id AND {only_here} OFFSET 0) m
LIMIT :limit;

-- name: oldest_writer
-- The oldest transaction that may still be running.
SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint;
