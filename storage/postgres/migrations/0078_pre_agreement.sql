-- The versions that members compare, in the order of the comparison.
CREATE INDEX memories_compared ON memories (project_id, (user_id IS NOT NULL), id)
WHERE announced_at IS NOT NULL AND deleted_at IS NULL AND visibility = 'global' AND (superseded_by IS NULL OR corrected);

-- What shows that a member went back in time; see `gossip/cores/horizon.py`. Times are in ms since 1970.
CREATE TABLE horizons (
    project_id id16 PRIMARY KEY,
    joined_ms bigint NOT NULL,
    synced_ms bigint NOT NULL,
    horizon_ms bigint NOT NULL DEFAULT 0
);
ALTER TABLE sync_marks ADD synced_ms bigint, ADD reported_ms bigint;
ALTER TABLE tombstones ADD missed_until timestamptz;
ALTER TABLE withdrawals ADD received_at timestamptz, ADD missed_until timestamptz;

-- Earlier releases saved no time of their last sync, so the time at which they last ran stands in for it.
INSERT INTO horizons (project_id, joined_ms, synced_ms, horizon_ms)
SELECT p.project_id, seen.ms, seen.ms, least(coalesce(f.floor_hlc >> 16, 0), seen.ms)
FROM projects p LEFT JOIN gossip_floors f ON f.project_id = p.project_id,
     (SELECT ('x' || encode(value, 'hex'))::bit(64)::bigint AS ms FROM node_state WHERE key = 'last_seen_wall') seen;
