-- The times that show whether a member went back; see `gossip/cores/horizon.py`.

-- name: all_horizons
-- The times of each project.
SELECT project_id, joined_ms, synced_ms, horizon_ms FROM horizons;

-- name: note_joined
-- Begin the times of a new project.
INSERT INTO horizons (project_id, joined_ms, synced_ms) VALUES (:project_id, :now_ms, :now_ms) ON CONFLICT DO NOTHING;

-- name: note_synced
-- Store when this node last pulled the deletions of any member.
UPDATE horizons SET synced_ms = greatest(synced_ms, :now_ms) WHERE project_id = :project_id;

-- name: note_synced_with
-- Store when it last pulled those of one member.
UPDATE sync_marks SET synced_ms = greatest(synced_ms, :now_ms) WHERE peer_id = :peer_id AND project_id = :project_id;

-- name: note_reported
-- Store when a member says that it last pulled the deletions of this node.
UPDATE sync_marks SET reported_ms = greatest(reported_ms, :reported_ms)
WHERE peer_id = :peer_id AND project_id = :project_id;

-- name: raise_horizon
-- Raise a horizon, but not above what any member has reported, whose clock may be behind this node's.
UPDATE horizons SET horizon_ms = greatest(horizon_ms, least(:horizon_ms, (
    SELECT min(s.reported_ms) FROM sync_marks s JOIN members m ON m.node_id = s.peer_id AND m.project_id = s.project_id
    WHERE s.project_id = :project_id AND m.status <> 'decommissioned')))
WHERE project_id = :project_id;

-- name: note_missed
-- Store until when a running member has not acknowledged the deletion records after a number.
WITH stones AS (
    UPDATE tombstones SET missed_until = :until WHERE recv_seq IN (
        SELECT recv_seq FROM tombstones
        WHERE project_id = :project_id AND recv_seq > :acked AND wire IS NOT NULL
          AND greatest(created_at, missed_until) < :before
        FOR UPDATE SKIP LOCKED)
)
UPDATE withdrawals SET missed_until = :until WHERE recv_seq IN (
    SELECT recv_seq FROM withdrawals
    WHERE project_id = :project_id AND recv_seq > :acked
      AND greatest(to_timestamp((hlc >> 16) / 1000.0), received_at, missed_until) < :before
    FOR UPDATE SKIP LOCKED);
