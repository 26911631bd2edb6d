-- Readers and standbys: their leases, what they are asked to confirm, and what they follow.

-- name: register
-- Add the row of a process that starts, and end the lease of the one that had its workspace before.
WITH ended AS (UPDATE followers SET lease_ms = 0 WHERE run = :previous::bytea AND name = :name)
INSERT INTO followers (run, name, role) VALUES (:run, :name, :role) ON CONFLICT DO NOTHING;

-- name: renew
-- Record a beat. Returns the previous one, and what the follower is asked for.
UPDATE followers f
SET beat = :beat, lease_ms = :lease_ms, answered = :answered::bytea,
    erasing = ARRAY(SELECT unnest(f.erasing) EXCEPT SELECT unnest(:erased::text[]))
FROM followers before
WHERE f.run = :run AND before.run = f.run
RETURNING before.beat AS previous, f.asked, f.erasing, pg_postmaster_start_time() AS started;

-- name: wake
-- Make the followers beat at once.
SELECT pg_notify('mnemesh_followers', '');

-- name: expire
-- Note that the lease of a beat has ended.
UPDATE followers SET lease_ms = 0 WHERE run = :run AND beat = coalesce(:beat::bigint, beat);

-- name: inherit
-- Replace the rows of earlier processes in the same workspace, and take over their erasures.
WITH gone AS (
    DELETE FROM followers WHERE name = :name AND run <> :run AND lease_ms = 0 RETURNING erasing
)
UPDATE followers SET erasing = ARRAY(SELECT unnest(erasing) UNION SELECT unnest(g.erasing) FROM gone g)
WHERE run = :run AND EXISTS (SELECT FROM gone);

-- name: confirm
-- Note that a process has cleared its memory and files of these erasures.
UPDATE followers SET erasing = ARRAY(SELECT unnest(erasing) EXCEPT SELECT unnest(:erased::text[]))
WHERE run = :run;

-- name: retire
-- Delete the rows of a workspace whose files were destroyed, unless a lease may be running.
DELETE FROM followers WHERE name = :name AND lease_ms = 0;

-- name: all_followers
-- All rows.
SELECT run, name, role, beat, lease_ms, answered, erasing FROM followers ORDER BY name, run;

-- name: ask
-- Ask the readers that may have a lease to answer a token, and wake them.
UPDATE followers SET asked = :token WHERE role = 'reader' AND lease_ms > 0
RETURNING run, name, role, beat, lease_ms, answered, erasing, pg_notify('mnemesh_followers', '')::text;

-- name: ask_erasure
-- Ask all other processes to confirm an erasure, and wake them.
UPDATE followers SET erasing = array_append(array_remove(erasing, :erasure_id::text), :erasure_id::text)
WHERE run <> :run
RETURNING run, name, role, beat, lease_ms, answered, erasing, pg_notify('mnemesh_followers', '')::text;

-- name: position
-- What the primary has committed; no row on a replica. The snapshot changes with every commit.
SELECT pg_current_snapshot()::text AS snapshot, wal_position() AS lsn, pg_postmaster_start_time() AS started
WHERE NOT pg_is_in_recovery();

-- name: history
-- The cluster and database, its timeline, and whether commits wait for a replica; no row on a
-- replica.
SELECT cluster_identifier() || ':' || (SELECT oid FROM pg_database WHERE datname = current_database()) AS database,
       server_timeline() AS timeline,
       current_setting('synchronous_standby_names') <> ''
           AND current_setting('synchronous_commit') NOT IN ('off', 'local') AS is_synchronous
WHERE NOT pg_is_in_recovery();

-- name: beat
-- The last beat of a follower.
SELECT beat FROM followers WHERE run = :run;

-- name: followed
-- What a server has: a follower's beat, and the topics since a snapshot. See
-- `generations.fetch_changes`.
SELECT coalesce(:snapshot::text, pg_current_snapshot()::text) AS snapshot,
       (SELECT beat FROM followers WHERE run = :run) AS beat,
       ARRAY(SELECT topic FROM changed_topics
             WHERE changed >= pg_snapshot_xmax(:since::text::pg_snapshot)
               AND changed < pg_snapshot_xmax(pg_current_snapshot())
             UNION SELECT topic FROM changed_topics
             WHERE changed = ANY (ARRAY(SELECT pg_snapshot_xip(:since::text::pg_snapshot)))) AS topics
WHERE :snapshot::text IS NOT NULL OR NOT pg_is_in_recovery();

-- name: has_replayed
-- Whether the server is the primary, or has replayed its log up to a position; NULL if the primary
-- or the replica does not tell its position.
SELECT NOT pg_is_in_recovery() OR wal_position() >= :lsn::bigint;

-- name: hidden
-- The ids of memories that have a row but must not be read, concatenated.
SELECT coalesce(string_agg(id, ''::bytea), ''::bytea) FROM (
    SELECT memory_id::bytea AS id FROM tombstones WHERE purged_at IS NULL
    UNION ALL
    SELECT m.id FROM scopes s CROSS JOIN LATERAL (
        SELECT id FROM memories WHERE agent_id = s.ext_id AND agent_epoch <= s.closed_epoch OFFSET 0
    ) m WHERE s.kind = 'agent' AND s.closed_epoch > 0 AND s.ext_id IS NOT NULL
    UNION ALL
    SELECT m.id FROM scopes s CROSS JOIN LATERAL (
        SELECT id FROM memories WHERE project_id = s.ext_id AND project_epoch <= s.closed_epoch OFFSET 0
    ) m WHERE s.kind = 'project' AND s.closed_epoch > 0 AND s.ext_id IS NOT NULL
) found;

-- name: drop_topics
-- Drop the notes that are an hour old, or from a backup of another cluster.
DELETE FROM changed_topics
WHERE noted_at < now() - interval '1 hour' OR changed >= pg_snapshot_xmax(pg_current_snapshot());

-- name: replicas
-- The replicas, and whether each has replayed up to a position; NULL if the role may not see that.
SELECT concat_ws(' at ', nullif(application_name, ''), host(client_addr)) AS name,
       (replay_lsn - '0/0')::bigint >= :lsn::bigint AS has_replayed, true AS is_connected
FROM pg_stat_replication
WHERE pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active)
UNION ALL
SELECT slot_name::text, false, false FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT active;
