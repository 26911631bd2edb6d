-- The ids and versions of shared memories, which two members compare. Packed, each takes 24 bytes.

-- name: follow_index
-- Keep this transaction from sorting a whole project for one page, as it would with outdated statistics.
SELECT set_config('enable_bitmapscan', 'off', true), set_config('enable_seqscan', 'off', true),
       set_config('enable_sort', 'off', true), set_config('jit', 'off', true);

-- name: packed
-- For each range of ids, its first `limit` versions.
SELECT (SELECT coalesce(string_agg(v.id || int8send(v.hlc), ''::bytea ORDER BY v.id), ''::bytea)
        FROM (SELECT m.id, m.hlc FROM memories m
              WHERE {compared} AND m.id > r.after AND m.id <= r.upto ORDER BY m.id LIMIT :limit) v) AS versions
FROM unnest(:afters::bytea[], :uptos::bytea[]) WITH ORDINALITY AS r (after, upto, place)
ORDER BY r.place;

-- name: candidates
-- What decides whether these memories are offered to a peer. The vector is read only if no diff has it.
SELECT m.id, m.hlc, m.agent_id, m.origin_node, {is_binding} AS is_binding, d.diff_id,
       CASE WHEN d.model = :model THEN d.q8 END AS q8,
       CASE WHEN d.model IS DISTINCT FROM :model
            THEN (SELECT e.vector FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model) END AS vector,
       coalesce({in_flight}, false) AS is_in_flight,
       coalesce((SELECT h.state = 'stored' FROM holders h WHERE h.memory_id = m.id AND h.peer_id = :peer_id), false)
           AS was_confirmed
FROM unnest(:ids::bytea[]) AS given (id)
CROSS JOIN LATERAL (SELECT l.id, l.hlc, l.agent_id, l.origin_node, l.corrects, l.pinned, l.user_id,
                           l.source_type, l.metadata FROM live_rows l
                    WHERE l.id = given.id AND coalesce(memory_shared(l, :project_id, :now), false) OFFSET 0) m
LEFT JOIN LATERAL (SELECT k.diff_id, k.model, k.q8, k.hlc, k.origin_node FROM diffs k
                   WHERE k.memory_id = m.id AND k.hlc IS NOT DISTINCT FROM m.hlc
                   ORDER BY k.model <> :model LIMIT 1) d ON true
WHERE NOT EXISTS (SELECT FROM withdrawals w
                  WHERE w.memory_id = m.id AND w.agent_id = m.agent_id AND w.hlc >= m.hlc OFFSET 0)
ORDER BY m.id;

-- name: lacking
-- The memories whose given version is newer than the stored one, or that have no row.
SELECT g.id FROM unnest(:ids::bytea[], :versions::bigint[]) AS g (id, version)
WHERE NOT EXISTS (SELECT FROM memories m WHERE m.id = g.id AND m.hlc >= g.version OFFSET 0);

-- name: refused
-- The memories whose given version this node does not take: deleted, withdrawn, or kept by a legal hold.
SELECT g.id FROM unnest(:ids::bytea[], :versions::bigint[]) AS g (id, version)
WHERE EXISTS (SELECT FROM tombstones t WHERE t.memory_id = g.id OFFSET 0)
   OR EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = g.id AND w.hlc >= g.version OFFSET 0)
   OR EXISTS (SELECT FROM memories m WHERE m.id = g.id AND is_held(m.id, m.agent_id, m.project_id) OFFSET 0);
