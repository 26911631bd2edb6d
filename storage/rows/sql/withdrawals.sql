-- A withdrawal revokes the sharing of a memory up to a version (`hlc`); `wire` is the signed
-- record.

-- name: upsert_withdrawal
-- Insert a withdrawal or replace an older one of the memory; no row when the stored one is at least
-- as new.
INSERT INTO withdrawals (memory_id, agent_id, project_id, agent_epoch, project_epoch, hlc, wire, recv_seq, received_at)
VALUES (:memory_id, :agent_id, :project_id, :agent_epoch, :project_epoch, :hlc, :wire, nextval('recv_seq'), :received_at)
ON CONFLICT (memory_id, agent_id) DO UPDATE SET
    project_id = excluded.project_id, agent_epoch = excluded.agent_epoch, project_epoch = excluded.project_epoch,
    hlc = excluded.hlc, wire = excluded.wire, recv_seq = excluded.recv_seq, received_at = excluded.received_at
    WHERE withdrawals.hlc < excluded.hlc
RETURNING recv_seq;

-- name: withdrawn
-- Memories whose newest version here is a withdrawal by their agent.
SELECT w.memory_id FROM withdrawals w
WHERE w.memory_id = ANY (:ids::bytea[])
  AND NOT EXISTS (SELECT FROM memories m WHERE m.id = w.memory_id AND (m.agent_id <> w.agent_id OR m.hlc > w.hlc));

-- name: versions
-- The newest withdrawn version of memories.
SELECT memory_id, max(hlc) AS hlc FROM withdrawals WHERE memory_id = ANY (:ids::bytea[]) GROUP BY memory_id;

-- name: known_version
-- The newest version of an agent's memory that is stored or withdrawn here, NULL without any.
SELECT greatest((SELECT m.hlc FROM memories m WHERE m.id = :memory_id AND m.agent_id = :agent_id),
                (SELECT w.hlc FROM withdrawals w WHERE w.memory_id = :memory_id AND w.agent_id = :agent_id));

-- name: wires_of_versions
-- The signed withdrawals of the given versions.
SELECT g.memory_id, w.wire FROM unnest(:ids::bytea[], :versions::bigint[]) AS g (memory_id, version),
LATERAL (SELECT wire FROM withdrawals WHERE memory_id = g.memory_id AND hlc = g.version LIMIT 1) w;

-- name: delete_withdrawals
-- Delete the withdrawals of the given memories.
DELETE FROM withdrawals WHERE memory_id = ANY (:ids::bytea[]);

-- name: collect_withdrawals
-- Delete withdrawals older than `before` that all members acknowledged and whose memory has no row
-- here.
WITH acked AS MATERIALIZED (
    SELECT m.project_id, min(coalesce(s.acked_recv_seq, 0)) AS seq
    FROM members m LEFT JOIN sync_marks s ON s.peer_id = m.node_id AND s.project_id = m.project_id
    WHERE m.node_id <> :node_id AND m.status <> 'decommissioned'
    GROUP BY m.project_id
), due AS MATERIALIZED (
    SELECT w.memory_id, w.agent_id FROM withdrawals w LEFT JOIN acked a ON a.project_id = w.project_id
    WHERE greatest(to_timestamp((w.hlc >> 16) / 1000.0), w.received_at, w.missed_until) < :before
      AND w.recv_seq <= coalesce(a.seq, w.recv_seq)
      AND NOT EXISTS (SELECT FROM memories m WHERE m.id = w.memory_id)
    ORDER BY w.recv_seq LIMIT :limit
)
DELETE FROM withdrawals w USING due WHERE w.memory_id = due.memory_id AND w.agent_id = due.agent_id
RETURNING w.project_id, coalesce(w.received_at, to_timestamp((w.hlc >> 16) / 1000.0)) AS arrived_at;

-- name: note_held
-- Record since when this node had the copy that a withdrawal removes.
UPDATE withdrawals SET held_since = least(held_since, :since) WHERE memory_id = :memory_id AND agent_id = :agent_id;
