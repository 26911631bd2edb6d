-- A tombstone refuses late copies of a deleted memory, a withdrawal those of one that is no longer
-- shared, a fence those of an erased agent or project. `recv_seq` numbers all three on this node;
-- `wire` is the signed record. A handle is the keyed hash of an agent's or project's id.

-- name: lock_recv_seq
-- Serialise inserts of tombstones and fences, so that `recv_seq` becomes visible in ascending
-- order.
SELECT pg_advisory_xact_lock(776115);

-- name: share_recv_seq
-- Block inserts of tombstones while this transaction stores content of peers.
SELECT pg_advisory_xact_lock_shared(776115);

-- name: insert_tombstone
-- Insert a tombstone; no row when it is known.
INSERT INTO tombstones (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
                        recv_seq, created_at, purged_at)
VALUES (:memory_id, :agent_handle, :project_id, :hlc, :origin_node, :home_node, :cause, :erasure_id, :wire,
        nextval('recv_seq'), :created_at, :purged_at)
ON CONFLICT (memory_id, agent_handle, project_id) DO NOTHING
RETURNING recv_seq;

-- name: insert_tombstones
-- Insert tombstones in the given order; returns the place, from 1, of each one that was not known.
WITH given AS MATERIALIZED (
    SELECT g.*, nextval('recv_seq') AS recv_seq FROM {given_tombstones}
), inserted AS (
    INSERT INTO tombstones (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
                            recv_seq, created_at, purged_at)
    SELECT memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
           recv_seq, created_at, purged_at FROM given
    ON CONFLICT (memory_id, agent_handle, project_id) DO NOTHING
    RETURNING recv_seq
)
SELECT place FROM given WHERE recv_seq IN (SELECT recv_seq FROM inserted) ORDER BY place;

-- name: lock_memories
-- Take all locks that `apply` needs. Its plan is kept, so it must read indexes even while the tables are small.
SELECT lock_for_tombstones(:ids::bytea[]), set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true);

-- name: apply
-- Check and insert a peer's tombstones, and delete the plain copies that they name. Unless `are_checked`, a tombstone
-- is left out if its memory's row is not known to be of the same agent and project. Rows are left to the caller if they
-- are soft-deleted, erased or under a hold, or if their agent lives here or has a knowledge graph here.
WITH given AS MATERIALIZED (
    SELECT g.*, nextval('recv_seq') AS recv_seq, author.id AS agent_id, m.id IS NOT NULL AS has_row,
           m.id IS NOT NULL AND m.deleted_at IS NULL AND g.cause <> 'erase'
           AND NOT EXISTS (SELECT FROM agents a WHERE a.agent_id = m.agent_id OFFSET 0)
           AND NOT EXISTS (SELECT FROM graphs k WHERE k.agent_id = m.agent_id OFFSET 0)
           AND NOT (EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL)
                    AND is_held(m.id, m.agent_id, m.project_id)) AS is_plain
    FROM {given_tombstones}
    LEFT JOIN LATERAL (SELECT id, agent_id, project_id, deleted_at FROM memories WHERE id = g.memory_id OFFSET 0) m ON true
    LEFT JOIN LATERAL (SELECT ext_id AS id FROM scopes WHERE kind = 'agent' AND handle = g.agent_handle OFFSET 0) author ON true
    WHERE :are_checked::boolean OR m.id IS NULL OR (m.agent_id = author.id AND m.project_id = g.project_id)
), plain AS MATERIALIZED (
    SELECT memory_id FROM given GROUP BY memory_id HAVING bool_and(is_plain)
), doomed AS MATERIALIZED (
    SELECT ARRAY(SELECT memory_id FROM plain) AS ids
), inserted AS (
    INSERT INTO tombstones (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
                            recv_seq, created_at, purged_at)
    SELECT memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire, recv_seq, created_at,
           CASE WHEN NOT has_row OR memory_id IN (SELECT memory_id FROM plain) THEN :now::timestamptz END
    FROM given
    ON CONFLICT (memory_id, agent_handle, project_id) DO NOTHING
    RETURNING recv_seq
), unstored AS (  -- a diff may be here although its memory was not stored
    DELETE FROM diffs
    WHERE memory_id = ANY (ARRAY(SELECT memory_id FROM given WHERE NOT has_row))
      AND ((memory_id, agent_id) IN (SELECT memory_id, agent_id FROM given)) IS TRUE
), {purge_doomed}
SELECT t.place, t.recv_seq IN (SELECT recv_seq FROM inserted) AS is_new, t.has_row,
       t.memory_id IN (SELECT id FROM gone) AS is_purged, {peers_with_copies} AS peers
FROM given t ORDER BY t.place;

-- name: peers_with_copies
-- The peers that need the tombstones of these memories.
SELECT t.memory_id, {peers_with_copies} AS peers
FROM unnest((SELECT :ids::bytea[]), (SELECT :handles::bytea[])) AS t (memory_id, agent_handle);

-- name: insert_erased
-- Insert unsigned tombstones for the memories of an erasure that still exist. An agent whose raw id
-- was already deleted is not found in `scopes`; `scope_handle`, that of the erasure, is used.
INSERT INTO tombstones (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id,
                        recv_seq, created_at, purged_at)
SELECT id, handle, project_id, :hlc, :node_id, origin_node, 'erase', :erasure_id, nextval('recv_seq'), :now, :purged_at
FROM (SELECT m.id, coalesce(s.handle, :scope_handle) AS handle, m.project_id, m.origin_node
      FROM memories m LEFT JOIN scopes s ON s.kind = 'agent' AND s.ext_id = m.agent_id
      WHERE m.id = ANY (:ids::bytea[]) ORDER BY m.id) erased
ON CONFLICT (memory_id, agent_handle, project_id) DO NOTHING;

-- name: select_memories
-- Record memories as selected for an erasure.
INSERT INTO selected_memories (erasure_id, memory_id)
SELECT :erasure_id, id FROM unnest(:ids::bytea[]) AS id ON CONFLICT DO NOTHING;

-- name: selected_memories
-- The memories selected for an erasure, until their tombstones are garbage-collected.
SELECT memory_id FROM selected_memories WHERE erasure_id = :erasure_id;

-- name: ids_of_erasure
-- Memories that an erasure has tombstoned or selected, in order.
SELECT memory_id FROM tombstones WHERE erasure_id = :erasure_id
UNION SELECT memory_id FROM selected_memories WHERE erasure_id = :erasure_id ORDER BY 1;

-- name: signed_of_selection
-- The signed tombstones of selected memories in the given projects.
SELECT t.wire FROM tombstones t JOIN selected_memories s ON s.memory_id = t.memory_id
WHERE s.erasure_id = :erasure_id AND t.project_id = ANY (:projects::bytea[]) AND t.wire IS NOT NULL
ORDER BY t.memory_id;

-- name: count_evidence
-- Rows without content that remain after an erasure: its tombstones, and the records of copies at
-- peers.
SELECT (SELECT count(*) FROM tombstones
        WHERE erasure_id = :erasure_id OR memory_id = ANY (:selected::bytea[])) AS tombstones,
       (SELECT count(*) FROM holders
        WHERE agent_id = :agent OR project_id = :project OR memory_id = ANY (:selected::bytea[]))
       + (SELECT count(*) FROM deliveries d JOIN tombstones t ON t.memory_id = d.memory_id
          WHERE (t.erasure_id = :erasure_id OR t.memory_id = ANY (:selected::bytea[]))
            AND d.recipient_kind = 'peer') AS copies;

-- name: existing
-- Those of the given memories that are tombstoned.
SELECT memory_id FROM tombstones WHERE memory_id = ANY (:ids::bytea[]);

-- name: of_memories
-- Memory, agent handle and project of the tombstones of the given memories.
SELECT memory_id, agent_handle, project_id FROM tombstones WHERE memory_id = ANY (:ids::bytea[]);

-- name: any_erased
-- Whether an erasure has removed any of the given memories.
SELECT EXISTS (SELECT FROM tombstones WHERE memory_id = ANY (:ids::bytea[]) AND cause = 'erase');

-- name: known
-- Those of the given (memory, agent, project) that are tombstoned.
SELECT t.memory_id, t.agent_handle, t.project_id FROM tombstones t
JOIN unnest(:ids::bytea[], :handles::bytea[], :projects::bytea[]) AS asked (memory_id, agent_handle, project_id)
  ON (t.memory_id, t.agent_handle, t.project_id) = (asked.memory_id, asked.agent_handle, asked.project_id);

-- name: delete_others
-- Delete a memory's tombstones that name another agent or project than its actual one, and
-- take it out of the selections that they came with. It must have no valid tombstone.
WITH unselected AS (DELETE FROM selected_memories WHERE memory_id = :memory_id)
DELETE FROM tombstones
WHERE memory_id = :memory_id AND (agent_handle, project_id) IS DISTINCT FROM (:agent_handle::bytea, :project_id::bytea);

-- name: by_id
-- The tombstone of a memory.
SELECT memory_id, cause, origin_node, home_node, hlc, purged_at, recv_seq, wire FROM tombstones WHERE memory_id = :id;

-- name: under_hold
-- Those of the given memories that are under an open hold, directly or by agent or project.
SELECT id FROM memories
WHERE EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL)
  AND id = ANY (:ids::bytea[]) AND is_held(id, agent_id, project_id);

-- name: purge
-- Delete memories with all that quotes them; returns those that existed.
WITH doomed AS MATERIALIZED (SELECT :ids::bytea[] AS ids), {purge_doomed}
SELECT id FROM gone;

-- name: mark_purged
-- Record that the rows of tombstoned memories were deleted. The CASE keeps the planner from reading
-- all unpurged tombstones, of which a selection may just have written many.
UPDATE tombstones SET purged_at = :now
WHERE memory_id = ANY (:ids::bytea[]) AND CASE WHEN purged_at IS NULL THEN true END;

-- name: unpurged
-- Tombstones that are not marked as purged, except those of soft-deleted memories. Those of an
-- erasure count only if they arrived before `no_notice_since` and no notice has started the erasure
-- here.
SELECT t.memory_id FROM tombstones t LEFT JOIN memories m ON m.id = t.memory_id
WHERE t.purged_at IS NULL AND (m.id IS NULL OR m.deleted_at IS NULL)
  AND (t.cause <> 'erase' OR (t.created_at < :no_notice_since
                              AND NOT EXISTS (SELECT FROM erasures e WHERE e.erasure_id = t.erasure_id)))
ORDER BY t.recv_seq LIMIT :limit;

-- name: page
-- Signed tombstones, withdrawals and fences of a project, after a `recv_seq`.
SELECT recv_seq, wire FROM (
    (SELECT recv_seq, wire FROM tombstones
     WHERE wire IS NOT NULL AND project_id = :project_id AND recv_seq > :after ORDER BY recv_seq LIMIT :limit)
    UNION ALL
    (SELECT recv_seq, wire FROM withdrawals
     WHERE project_id = :project_id AND recv_seq > :after ORDER BY recv_seq LIMIT :limit)
    UNION ALL
    SELECT recv_seq, wire FROM fences WHERE recv_seq > :after AND :project_id = ANY (projects)
) records
ORDER BY recv_seq LIMIT :limit;

-- name: last_seq
-- The highest `recv_seq` of a tombstone, withdrawal or fence.
SELECT greatest(coalesce((SELECT max(recv_seq) FROM tombstones), 0),
                coalesce((SELECT max(recv_seq) FROM withdrawals), 0),
                coalesce((SELECT max(recv_seq) FROM fences), 0));

-- name: after
-- Tombstoned and withdrawn memories with their agents, by handle or by id, after a `recv_seq`.
SELECT recv_seq, memory_id, agent_handle, agent_id FROM (
    SELECT recv_seq, memory_id, agent_handle, NULL::bytea AS agent_id FROM tombstones WHERE recv_seq > :seq
    UNION ALL
    SELECT recv_seq, memory_id, NULL, agent_id FROM withdrawals WHERE recv_seq > :seq
) records
ORDER BY recv_seq LIMIT :limit;

-- name: acked_by
-- Whether a peer has a tombstone: it acknowledged the frame, or synced past its `recv_seq`.
-- That must precede the given time. A sync has no time of its own, so the tombstone's stands in for it.
SELECT coalesce(
    (SELECT o.state = 'done' AND o.done_at < :before FROM outbox o
     WHERE o.topic = 'gossip.tombstone' AND o.peer = :peer AND o.subject = :id),
    EXISTS (SELECT FROM tombstones t JOIN sync_marks s
                ON s.project_id = t.project_id AND s.acked_recv_seq >= t.recv_seq
            WHERE t.memory_id = :id AND t.wire IS NOT NULL AND s.peer_id = :peer AND t.created_at < :before));

-- name: count_pending
-- Tombstones that at least one peer has not acknowledged.
SELECT count(DISTINCT subject) FROM outbox WHERE topic = 'gossip.tombstone' AND state IN ('ready', 'sent');

-- name: insert_fence
-- Insert the fence of an epoch; no row when it exists.
INSERT INTO fences (scope_kind, scope_handle, epoch_floor, hlc_floor, erasure_id, wire, hlc, recv_seq, projects, home)
VALUES (:scope_kind, :scope_handle, :epoch_floor, :hlc_floor, :erasure_id, :wire, :hlc, nextval('recv_seq'),
        :projects, :home)
ON CONFLICT DO NOTHING
RETURNING recv_seq;

-- name: fence_at
-- The fence of one epoch of a scope.
SELECT scope_kind, scope_handle, epoch_floor, hlc_floor, erasure_id, wire, hlc, projects, home FROM fences
WHERE scope_kind = :kind AND scope_handle = :handle AND epoch_floor = :epoch;

-- name: count_fences
-- The number of fences with this `home` node; NULL counts those of agents without one.
SELECT count(*) FROM fences WHERE home IS NOT DISTINCT FROM :home::bytea AND scope_kind IN ('agent', 'selection');

-- name: count_scope_fences
-- The number of fences of one agent or project.
SELECT count(*) FROM fences WHERE scope_kind = :kind AND scope_handle = :handle;

-- name: fenced_after
-- Whether an agent of a node was erased in a project after a timestamp.
SELECT EXISTS (SELECT FROM fences WHERE home = :home AND :project_id = ANY (projects) AND hlc > :hlc);

-- name: fence_covers
-- Whether a fence refuses a row by its epoch or timestamp.
SELECT EXISTS (
    SELECT FROM fences
    WHERE (scope_kind = 'agent' AND scope_handle = :agent_handle
           AND (epoch_floor >= :agent_epoch OR hlc_floor >= :hlc))
       OR (scope_kind = 'project' AND scope_handle = :project_handle::bytea
           AND (epoch_floor >= :project_epoch OR hlc_floor >= :hlc))
);

-- name: newer
-- Whether an announced memory of a node was deleted after a timestamp.
SELECT EXISTS (SELECT FROM tombstones WHERE project_id = :project_id AND hlc > :hlc AND home_node = :home
               AND wire IS NOT NULL);
