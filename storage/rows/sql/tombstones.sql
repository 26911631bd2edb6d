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
    SELECT g.*, nextval('recv_seq') AS recv_seq
    FROM unnest(:memory_id::bytea[], :agent_handle::bytea[], :project_id::bytea[], :hlc::bigint[],
                :origin_node::bytea[], :home_node::bytea[], :cause::text[], :erasure_id::text[], :wire::bytea[],
                :created_at::timestamptz[], :purged_at::timestamptz[]) WITH ORDINALITY
        AS g (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
              created_at, purged_at, place)
), inserted AS (
    INSERT INTO tombstones (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
                            recv_seq, created_at, purged_at)
    SELECT memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
           recv_seq, created_at, purged_at FROM given
    ON CONFLICT (memory_id, agent_handle, project_id) DO NOTHING
    RETURNING recv_seq
)
SELECT place FROM given WHERE recv_seq IN (SELECT recv_seq FROM inserted) ORDER BY place;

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
-- Delete memories with their vectors, diffs, the logged recalls that found them, and their texts
-- and reasons in the history and in the operations on the knowledge graph; pending operations are
-- rejected. With `changed_by`, record each deletion as an event. The sub-selects hide the number of
-- ids from the planner, which would scan a whole table for many.
WITH gone AS (
    DELETE FROM memories WHERE id = ANY (:ids::bytea[]) RETURNING id, agent_id, project_id, user_id, updated_by
), vectors AS (
    DELETE FROM embeddings WHERE memory_id = ANY (:ids::bytea[])
), announcements AS (
    DELETE FROM diffs WHERE memory_id = ANY (:ids::bytea[])
), stones AS (
    UPDATE tombstones SET purged_at = :now WHERE memory_id = ANY (:ids::bytea[]) AND purged_at IS NULL
), texts AS (
    UPDATE memory_history SET old_content = NULL, new_content = NULL, reason = NULL
    WHERE memory_id = ANY (:ids::bytea[])
), recalls AS (
    DELETE FROM recall_log WHERE memory_ids && (SELECT :ids::bytea[])
), operations AS (
    UPDATE ontology_proposals
    SET payload = '{}', rationale = '', evidence = '[]',
        status = CASE status WHEN 'pending' THEN 'rejected' ELSE status END,
        result = CASE status WHEN 'applied' THEN result ELSE '{"reason":"its text was forgotten"}' END
    WHERE memory_ids && (SELECT :ids::bytea[])
), deletions AS (
    INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, changed_by, created_at)
    SELECT id, agent_id, project_id, user_id, 'deleted', :changed_by, :now FROM gone
    WHERE :changed_by::text IS NOT NULL
      -- A copy's event would keep the id of a user whose erasure is already complete here.
      AND (user_id IS NULL OR updated_by <> 'peer')
)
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
        AND (:with_users OR scope_kind <> 'user')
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
