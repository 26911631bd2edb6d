-- name: memories
-- Counts of an agent's memories and of those in `ids`, by agent, kind, visibility, project and
-- state. Rows that a tombstone or an erasure hides are not in `live_rows` and count as deleted.
SELECT m.agent_id, m.kind, m.visibility, m.project_id, s.state, count(*) AS n, min(m.created_at) AS oldest,
       max(m.created_at) AS newest, count(m.expires_at) AS expiring
FROM memories m LEFT JOIN live_rows l ON l.id = m.id
CROSS JOIN LATERAL (SELECT CASE
    WHEN m.restricted_at IS NOT NULL THEN 'restricted'
    WHEN l.id IS NULL THEN 'deleted'
    WHEN m.expires_at <= :now THEN 'expired'
    WHEN m.visibility = 'archived' THEN 'archived'
    WHEN m.superseded_by IS NOT NULL THEN 'superseded'
    ELSE 'live' END AS state) s
WHERE m.agent_id = :agent OR m.id = ANY (:ids::bytea[])
GROUP BY m.agent_id, m.kind, m.visibility, m.project_id, s.state
ORDER BY m.agent_id, m.kind, m.visibility, m.project_id, s.state;

-- name: copies
-- Peers that have copies of these memories (`stored`), or were sent them without an answer
-- (`possible`). A copy no longer counts once the peer has confirmed its deletion: by a receipt, by
-- acknowledging the tombstone or the current withdrawal, or by pulling the records after it.
SELECT h.peer_id, count(*) FILTER (WHERE h.state = 'stored') AS stored,
       count(*) FILTER (WHERE h.state = 'possible') AS possible
FROM holders h
LEFT JOIN tombstones t ON t.memory_id = h.memory_id
LEFT JOIN withdrawals w ON w.memory_id = h.memory_id AND w.agent_id = h.agent_id AND NOT EXISTS (
    SELECT FROM memories m WHERE m.id = w.memory_id AND m.hlc > w.hlc AND m.visibility = 'global' AND m.deleted_at IS NULL)
LEFT JOIN sync_marks s ON s.peer_id = h.peer_id AND s.project_id = h.project_id
WHERE (h.agent_id = :agent OR h.memory_id = ANY (:ids::bytea[])) AND h.state IN ('stored', 'possible')
  AND NOT coalesce(s.acked_recv_seq >= coalesce(t.recv_seq, w.recv_seq), false)
  AND NOT EXISTS (
      SELECT FROM outbox o WHERE o.subject = h.memory_id AND o.peer = h.peer_id AND o.state = 'done'
        AND (o.topic = 'gossip.tombstone' OR (o.topic = 'gossip.revision' AND o.body = int8send(w.hlc)
                                              AND t.memory_id IS NULL)))
  AND NOT EXISTS (
      SELECT FROM erasure_recipients r
      WHERE r.erasure_id = t.erasure_id AND r.node_id = h.peer_id AND r.status IN ('acked', 'never_had'))
GROUP BY h.peer_id ORDER BY h.peer_id;

-- name: unrecorded_copies
-- Members that `copies` does not count for a shared memory. Its home has it (`stored`), and any
-- other may have got it from a third (`possible`).
SELECT p.node_id AS peer_id, count(*) FILTER (WHERE p.node_id = m.origin_node) AS stored,
       count(*) FILTER (WHERE p.node_id <> m.origin_node) AS possible
FROM memories m JOIN live_rows l ON l.id = m.id
JOIN members p ON p.project_id = m.project_id AND p.status <> 'decommissioned' AND p.node_id <> :own
WHERE (m.agent_id = :agent OR m.id = ANY (:ids::bytea[])) AND m.kind = 'cell' AND m.visibility = 'global'
  AND (m.announced_at IS NOT NULL OR m.origin_node <> :own)
  AND NOT EXISTS (SELECT FROM holders h
                  WHERE h.memory_id = m.id AND h.peer_id = p.node_id AND h.state IN ('stored', 'possible'))
GROUP BY p.node_id;

-- name: holds
-- Open legal holds on these memories, on their projects, or on their agents.
WITH held AS MATERIALIZED (
    SELECT id, agent_id, project_id FROM memories WHERE agent_id = :agent OR id = ANY (:ids::bytea[])
)
SELECT DISTINCT h.hold_id, h.ground, h.placed_by, h.placed_at, coalesce(s.kind, 'memory') AS covers
FROM erasure_holds h LEFT JOIN scopes s ON s.scope_id = h.scope_id
WHERE h.released_at IS NULL
  AND (s.kind = 'agent' AND (s.ext_id = :agent OR s.ext_id IN (SELECT agent_id FROM held))
       OR s.kind = 'project' AND s.ext_id IN (SELECT project_id FROM held)
       OR h.memory_id IN (SELECT id FROM held))
ORDER BY h.hold_id LIMIT :limit;
