-- The steps of retention. A row is exempt while it is under a legal hold or restricted, or its
-- agent or project is being erased. A diff is one signed version of a memory; a holder is a peer
-- with a copy.

-- name: expired
-- Expired live rows that are not exempt, oldest first, locked. A shared value stays while it hides
-- an older one; see `node/memory/items/outdated.py`.
SELECT m.* FROM memory_rows m
WHERE m.expires_at < :before AND m.deleted_at IS NULL AND {hides_older_item} IS NOT TRUE
  AND NOT {is_exempt}
ORDER BY m.expires_at, m.id
LIMIT :limit
FOR UPDATE OF m SKIP LOCKED;

-- name: soft_deleted
-- Soft-deleted rows that are due and not exempt, oldest first, locked; `ids` NULL means all.
SELECT m.id FROM memories m
WHERE m.deleted_at < :before AND (:ids::bytea[] IS NULL OR m.id = ANY (:ids::bytea[]))
  AND NOT {is_exempt}
ORDER BY m.deleted_at, m.id
LIMIT :limit
FOR UPDATE OF m SKIP LOCKED;

-- name: count_mentions
-- The number of mentions of entities in the given memories.
SELECT count(*) FROM memory_entity_mentions WHERE memory_id = ANY (:ids::bytea[]);

-- name: count_deferred
-- The number of rows that are due but exempt, at most `limit`.
SELECT count(*) FROM (
    SELECT FROM memories m
    WHERE (m.deleted_at < :deleted_before OR (m.deleted_at IS NULL AND m.expires_at < :expired_before))
      AND {is_exempt}
    LIMIT :limit
) due;

-- name: delete_vectors
-- Delete the vectors of rows that are still soft-deleted and due.
DELETE FROM embeddings e USING memories m
WHERE m.id = e.memory_id AND m.id = ANY (:ids::bytea[]) AND m.deleted_at < :before;

-- name: delete_holders_without_tombstone
-- Delete the copy records of memories without a tombstone: they expired, so peers are not notified.
DELETE FROM holders h WHERE h.memory_id = ANY (:ids::bytea[])
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = h.memory_id AND t.memory_id <= h.memory_id);

-- name: delete_deliveries_without_tombstone
-- Delete the deliveries of memories without a tombstone.
DELETE FROM deliveries d WHERE d.memory_id = ANY (:ids::bytea[])
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = d.memory_id AND t.memory_id <= d.memory_id);

-- name: delete_history
-- Delete old events that are not exempt, whether their memory exists or not. Events with marks
-- stay, since they keep a forgotten text out of imports.
WITH exempt AS MATERIALIZED (SELECT memory_id, kind, ext_id FROM retention_exemptions), due AS MATERIALIZED (
    SELECT m.id FROM memory_history m
    WHERE m.created_at < :before AND m.marks IS NULL
      AND NOT EXISTS (SELECT FROM exempt k WHERE k.memory_id = m.memory_id
                      OR k.ext_id = CASE k.kind WHEN 'agent' THEN m.agent_id ELSE m.project_id END)
    ORDER BY m.created_at, m.id LIMIT :limit FOR UPDATE OF m SKIP LOCKED
)
DELETE FROM memory_history h USING due WHERE h.id = due.id AND h.created_at < :before;

-- name: delete_operations
-- Delete old operations on graphs that were applied, rejected or failed, unless they are exempt.
WITH exempt AS MATERIALIZED (SELECT kind, ext_id FROM retention_exemptions), due AS MATERIALIZED (
    SELECT p.id FROM ontology_proposals p JOIN graphs g ON g.graph_id = p.graph_id
    WHERE p.updated_at < :before AND p.status <> 'pending'
      AND NOT EXISTS (SELECT FROM exempt k
                      WHERE k.ext_id = CASE k.kind WHEN 'agent' THEN g.agent_id ELSE g.project_id END)
    ORDER BY p.updated_at, p.id LIMIT :limit FOR UPDATE OF p SKIP LOCKED
)
DELETE FROM ontology_proposals p USING due WHERE p.id = due.id AND p.updated_at < :before;

-- name: delete_link_events
-- Delete old history rows of links between entities, unless they are exempt.
WITH exempt AS MATERIALIZED (SELECT kind, ext_id FROM retention_exemptions), due AS MATERIALIZED (
    SELECT h.id FROM entity_dependency_history h JOIN graphs g ON g.graph_id = h.graph_id
    WHERE h.created_at < :before
      AND NOT EXISTS (SELECT FROM exempt k
                      WHERE k.ext_id = CASE k.kind WHEN 'agent' THEN g.agent_id ELSE g.project_id END)
    ORDER BY h.created_at, h.id LIMIT :limit FOR UPDATE OF h SKIP LOCKED
)
DELETE FROM entity_dependency_history h USING due WHERE h.id = due.id AND h.created_at < :before;

-- name: delete_erasure_names
-- Delete the encrypted names of erased agents and projects after `name_until`.
UPDATE erasures SET sealed_name = NULL, name_until = NULL WHERE erasure_id IN (
    SELECT erasure_id FROM erasures WHERE name_until < :before
    ORDER BY name_until LIMIT :limit FOR UPDATE SKIP LOCKED
);

-- name: delete_leaves
-- Delete the Merkle leaves and encrypted names of old erasures, unless the erasure waits for
-- receipts or a legal hold. `keyed` are the erasures that still have a leaf key.
WITH ended AS (
    SELECT e.erasure_id FROM erasures e
    WHERE e.completed_at < :before AND (e.state = 'closed' OR (e.state = 'certified' AND e.role = 'peer'))
      AND (e.erasure_id = ANY (:keyed::text[]) OR EXISTS (SELECT FROM erasure_leaves l WHERE l.erasure_id = e.erasure_id))
      AND NOT EXISTS (SELECT FROM erasure_items i WHERE i.erasure_id = e.erasure_id)
      AND NOT EXISTS (SELECT FROM erasure_holds h WHERE h.scope_id = e.scope_id AND h.released_at IS NULL)
    ORDER BY e.completed_at LIMIT :limit FOR UPDATE SKIP LOCKED
), gone AS (
    DELETE FROM erasure_leaves WHERE erasure_id IN (SELECT erasure_id FROM ended)
)
UPDATE erasures SET sealed_name = NULL, name_until = NULL WHERE erasure_id IN (SELECT erasure_id FROM ended)
RETURNING erasure_id;

-- name: delete_requests
-- Delete data subject requests that were answered before a time.
DELETE FROM subject_requests WHERE number IN (
    SELECT number FROM subject_requests WHERE decided_at < :before
    ORDER BY decided_at LIMIT :limit FOR UPDATE SKIP LOCKED
);

-- name: delete_holds
-- Delete legal holds that were released before a time.
DELETE FROM erasure_holds WHERE hold_id IN (
    SELECT DISTINCT hold_id FROM erasure_holds WHERE released_at < :before ORDER BY hold_id LIMIT :limit
);

-- name: delete_orders
-- Delete the holds and restrictions that ended before a time.
DELETE FROM officer_orders WHERE id IN (SELECT id FROM officer_orders WHERE ended_at < :before LIMIT :limit);

-- name: delete_completed_jobs
-- Delete old completed jobs.
WITH due AS MATERIALIZED (
    SELECT id FROM memory_jobs WHERE status = 'completed' AND completed_at < :before
    ORDER BY id LIMIT :limit FOR UPDATE SKIP LOCKED
)
DELETE FROM memory_jobs j USING due
WHERE j.id = due.id AND j.status = 'completed' AND j.completed_at < :before;

-- name: delete_dead_jobs
-- Delete old failed jobs; one without a time of failure is kept.
WITH due AS MATERIALIZED (
    SELECT id FROM memory_jobs WHERE status = 'dead' AND failed_at < :before
    ORDER BY id LIMIT :limit FOR UPDATE SKIP LOCKED
)
DELETE FROM memory_jobs j USING due WHERE j.id = due.id AND j.status = 'dead' AND j.failed_at < :before;

-- name: redate_diffs
-- Set `drop_after` of a page of diffs to their expiry plus a TTL; returns the last id of the page.
WITH page AS MATERIALIZED (
    SELECT diff_id, expires_at + make_interval(secs => :ttl_s) AS drop_after FROM diffs
    WHERE diff_id::bytea > :after::bytea AND drop_after < 'infinity' ORDER BY diff_id LIMIT :limit
), redated AS (
    UPDATE diffs d SET drop_after = p.drop_after FROM page p
    WHERE d.diff_id = p.diff_id AND d.drop_after < 'infinity' AND (d.drop_after < p.drop_after OR :also_earlier)
)
SELECT diff_id FROM page ORDER BY diff_id DESC LIMIT 1;

-- name: keep_diffs_of_copies
-- Exempt one due diff of each copy from deletion by age. It goes with its memory, or its next version.
-- One of a former model is kept unless its agent has signed the memory again.
WITH due AS MATERIALIZED (
    SELECT d.diff_id, d.memory_id, d.model FROM diffs d
    WHERE d.drop_after < :before
      AND NOT EXISTS (SELECT FROM agents a WHERE a.agent_id = d.agent_id)
      AND EXISTS (SELECT FROM memories m JOIN embeddings e ON e.memory_id = m.id
                  WHERE m.id = d.memory_id AND m.hlc = d.hlc AND m.deleted_at IS NULL
                    AND (e.model = d.model
                         OR NOT EXISTS (SELECT FROM diffs k WHERE k.memory_id = m.id AND k.model = e.model)))
      AND NOT EXISTS (SELECT FROM diffs k
                      WHERE k.memory_id = d.memory_id AND k.model = d.model AND k.drop_after = 'infinity')
    ORDER BY d.drop_after, d.diff_id LIMIT :limit FOR UPDATE SKIP LOCKED
)
UPDATE diffs SET drop_after = 'infinity'
WHERE diff_id IN (SELECT DISTINCT ON (memory_id, model) diff_id FROM due ORDER BY memory_id, model, diff_id);

-- name: delete_diffs
-- Delete diffs past `drop_after`, except new versions of memories that a holder has not received.
WITH due AS MATERIALIZED (
    SELECT diff_id FROM diffs d WHERE drop_after < :before
      AND NOT EXISTS (SELECT FROM outbox o WHERE o.subject = d.memory_id AND o.topic = 'gossip.revision'
                      AND o.state IN ('ready', 'sent'))
    ORDER BY drop_after, diff_id LIMIT :limit FOR UPDATE SKIP LOCKED
)
DELETE FROM diffs d USING due WHERE d.diff_id = due.diff_id AND d.drop_after < :before;

-- name: delete_seen
-- Delete the forwarding state of diffs past `drop_after`.
WITH due AS MATERIALIZED (
    SELECT diff_id FROM seen WHERE drop_after < :before
    ORDER BY drop_after, diff_id LIMIT :limit FOR UPDATE SKIP LOCKED
)
DELETE FROM seen s USING due WHERE s.diff_id = due.diff_id AND s.drop_after < :before;

-- name: allow_purging
-- Allow this transaction to delete rows of `deliveries`.
SELECT set_config('mnemesh.purging', 'on', true);

-- name: compact_deliveries
-- Delete old deliveries that no other row depends on: the diff has expired, the copy has a holder
-- row, and the memory has no tombstone. Whether the memory was ever summarised does not matter.
WITH due AS MATERIALIZED (
    SELECT d.seq FROM deliveries d
    WHERE d.at < :before
      AND NOT EXISTS (SELECT FROM diffs f WHERE f.diff_id = d.diff_id AND f.drop_after < 'infinity')
      AND (d.recipient_kind = 'agent' OR EXISTS (
           SELECT FROM holders h WHERE h.memory_id = d.memory_id AND h.peer_id = d.recipient))
      AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = d.memory_id AND t.memory_id <= d.memory_id)
    ORDER BY d.seq LIMIT :limit FOR UPDATE OF d SKIP LOCKED
)
DELETE FROM deliveries d USING due
WHERE d.seq = due.seq
  AND NOT EXISTS (SELECT FROM diffs f WHERE f.diff_id = d.diff_id AND f.drop_after < 'infinity')
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = d.memory_id AND t.memory_id <= d.memory_id)
RETURNING d.recipient, d.number, d.at;

-- name: delete_marks
-- Delete marks whose diff and deliveries are deleted.
WITH due AS MATERIALIZED (
    SELECT k.diff_id, k.mark FROM diff_marks k
    WHERE NOT EXISTS (SELECT FROM diffs f WHERE f.diff_id = k.diff_id AND f.drop_after < 'infinity')
      AND NOT EXISTS (SELECT FROM deliveries d WHERE d.diff_id = k.diff_id)
    ORDER BY k.diff_id, k.mark LIMIT :limit FOR UPDATE OF k SKIP LOCKED
)
DELETE FROM diff_marks k USING due
WHERE k.diff_id = due.diff_id AND k.mark = due.mark
  AND NOT EXISTS (SELECT FROM deliveries d WHERE d.diff_id = k.diff_id);

-- name: end_idle_a2a_tasks
-- Fail open tasks that did not change for 7 days: no client follows them.
UPDATE a2a_tasks SET state = 'failed', updated_at = :now::timestamptz
WHERE task_id IN (SELECT task_id FROM a2a_tasks
                  WHERE state = 'working' AND updated_at < :now::timestamptz - interval '7 days'
                  ORDER BY updated_at, task_id LIMIT :limit FOR UPDATE SKIP LOCKED);

-- name: delete_a2a_tasks
-- Delete old tasks in a final state.
WITH due AS MATERIALIZED (
    SELECT task_id FROM a2a_tasks
    WHERE state IN ('completed', 'failed', 'canceled', 'rejected') AND updated_at < :before
    ORDER BY updated_at, task_id LIMIT :limit FOR UPDATE SKIP LOCKED
)
DELETE FROM a2a_tasks a USING due
WHERE a.task_id = due.task_id AND a.state IN ('completed', 'failed', 'canceled', 'rejected')
  AND a.updated_at < :before;

-- name: collect_tombstones
-- Delete stable tombstones and raise the floor of their project. A tombstone is stable when it is
-- old enough, its memory is purged here, all members and the home node of the memory acknowledged
-- it, and each recipient of its erasure has a final status. The floor is the largest timestamp
-- below which all are stable; only tombstones up to the floor are deleted. An erasure sets
-- `purged_at` before it deletes the row, which a legal hold may keep for years. Only the origin of
-- an erasure receives receipts; at a peer the recipients merely list where it forwarded copies.
WITH acked AS MATERIALIZED (
    SELECT m.project_id, min(coalesce(s.acked_recv_seq, 0)) AS seq
    FROM members m LEFT JOIN sync_marks s ON s.peer_id = m.node_id AND s.project_id = m.project_id
    WHERE m.node_id <> :node_id AND m.status <> 'decommissioned'
    GROUP BY m.project_id
), judged AS MATERIALIZED (
    SELECT t.memory_id, t.recv_seq, t.project_id, t.hlc,
           greatest(t.created_at, t.missed_until) < :before AND t.purged_at IS NOT NULL
           AND NOT (t.cause = 'erase' AND EXISTS (SELECT FROM memories m WHERE m.id = t.memory_id))
           AND t.recv_seq <= coalesce(a.seq, t.recv_seq)
           AND (t.home_node = :node_id OR EXISTS (
               SELECT FROM members h
               LEFT JOIN sync_marks s ON s.peer_id = h.node_id AND s.project_id = h.project_id
               WHERE h.project_id = t.project_id AND h.node_id = t.home_node
                 AND (h.status = 'decommissioned' OR s.acked_recv_seq >= t.recv_seq)))
           AND NOT EXISTS (SELECT FROM erasure_recipients r LEFT JOIN erasures e ON e.erasure_id = r.erasure_id
                           WHERE r.erasure_id = t.erasure_id AND e.role IS DISTINCT FROM 'peer'
                             AND r.status IN ('pending', 'partial', 'unreachable')) AS stable
    FROM tombstones t LEFT JOIN acked a ON a.project_id = t.project_id
), unstable AS MATERIALIZED (
    SELECT project_id, min(hlc) AS hlc FROM judged WHERE NOT stable GROUP BY project_id
), reached AS MATERIALIZED (
    SELECT j.project_id, max(j.hlc) AS hlc
    FROM judged j LEFT JOIN unstable u ON u.project_id = j.project_id
    WHERE j.project_id IS NOT NULL AND j.stable AND (u.hlc IS NULL OR j.hlc < u.hlc)
    GROUP BY j.project_id
), floors AS MATERIALIZED (
    SELECT coalesce(r.project_id, f.project_id) AS project_id, greatest(r.hlc, f.floor_hlc) AS hlc
    FROM reached r FULL JOIN gossip_floors f ON f.project_id = r.project_id
), raised AS (
    INSERT INTO gossip_floors (project_id, floor_hlc)
    SELECT project_id, hlc FROM floors
    ON CONFLICT (project_id) DO UPDATE SET floor_hlc = excluded.floor_hlc
        WHERE gossip_floors.floor_hlc < excluded.floor_hlc
), due AS MATERIALIZED (
    SELECT j.recv_seq FROM judged j LEFT JOIN floors f ON f.project_id = j.project_id
    WHERE j.stable AND (j.project_id IS NULL OR j.hlc <= f.hlc)
    ORDER BY j.hlc, j.memory_id LIMIT :limit
)
DELETE FROM tombstones t USING due
WHERE t.recv_seq = due.recv_seq AND t.purged_at IS NOT NULL AND t.created_at < :before
RETURNING t.memory_id, t.project_id, t.created_at, t.wire IS NOT NULL AS is_signed;

-- name: delete_selected
-- Delete the records that these memories were selected for an erasure.
DELETE FROM selected_memories WHERE memory_id = ANY (:ids::bytea[]);

-- name: delete_holders
-- Delete the copy records of memories.
DELETE FROM holders WHERE memory_id = ANY (:ids::bytea[]);

-- name: delete_deliveries
-- Delete the deliveries of memories.
DELETE FROM deliveries WHERE memory_id = ANY (:ids::bytea[]);

-- name: count_due
-- Overdue rows by step, and how many of them are deferred: exempt, or needed until every member has
-- the deletion.
WITH exempt AS MATERIALIZED (SELECT memory_id, kind, ext_id FROM retention_exemptions), missed AS MATERIALIZED (
    SELECT project_id, min(hlc) AS hlc FROM tombstones WHERE missed_until >= :tombstones GROUP BY project_id
), due AS (
    SELECT CASE WHEN m.deleted_at IS NULL THEN 'expired_memories' ELSE 'soft_deleted' END AS step,
           {is_exempt} AS stays
    FROM memories m WHERE m.deleted_at < :soft_deleted OR (m.deleted_at IS NULL AND m.expires_at < :now)
    UNION ALL
    SELECT 'history', EXISTS (SELECT FROM exempt k WHERE k.memory_id = h.memory_id
                              OR k.ext_id = CASE k.kind WHEN 'agent' THEN h.agent_id ELSE h.project_id END)
    FROM memory_history h WHERE h.created_at < :history AND h.marks IS NULL
    UNION ALL
    SELECT 'graph_history', EXISTS (SELECT FROM exempt k
                                    WHERE k.ext_id = CASE k.kind WHEN 'agent' THEN g.agent_id ELSE g.project_id END)
    FROM (SELECT graph_id FROM ontology_proposals WHERE updated_at < :history AND status <> 'pending'
          UNION ALL SELECT graph_id FROM entity_dependency_history WHERE created_at < :history) old
    JOIN graphs g ON g.graph_id = old.graph_id
    UNION ALL
    SELECT 'tasks', false FROM task_meta
    WHERE retention_until < :now AND (status IN ('done', 'cancelled') OR expires_at < :now)
    UNION ALL
    SELECT 'jobs_completed', false FROM memory_jobs WHERE status = 'completed' AND completed_at < :completed_jobs
    UNION ALL
    SELECT 'jobs_dead', false FROM memory_jobs WHERE status = 'dead' AND failed_at < :dead_jobs
    UNION ALL
    SELECT 'suppressed_texts', false FROM suppressed_texts WHERE expires_at < :now
    UNION ALL
    SELECT 'forgotten_texts', false FROM forgotten_texts WHERE expires_at < :now
    UNION ALL
    SELECT 'removal_marks', false FROM removal_marks WHERE expires_at < :now
    UNION ALL
    SELECT 'erasure_names', false FROM erasures WHERE name_until < :now
    UNION ALL
    SELECT 'erasure_leaves', NOT (e.state = 'closed' OR (e.state = 'certified' AND e.role = 'peer'))
               OR EXISTS (SELECT FROM erasure_items i WHERE i.erasure_id = e.erasure_id)
               OR EXISTS (SELECT FROM erasure_holds h WHERE h.scope_id = e.scope_id AND h.released_at IS NULL)
    FROM erasures e
    WHERE e.completed_at < :leaves AND EXISTS (SELECT FROM erasure_leaves l WHERE l.erasure_id = e.erasure_id)
    UNION ALL
    SELECT 'registers', false FROM subject_requests WHERE decided_at < :registers
    UNION ALL
    SELECT 'registers', false FROM erasure_holds WHERE released_at < :registers
    UNION ALL
    SELECT 'registers', false FROM officer_orders WHERE ended_at < :registers AND kind = 'restriction'
    UNION ALL
    SELECT 'diffs', EXISTS (SELECT FROM outbox o WHERE o.subject = d.memory_id AND o.topic = 'gossip.revision'
                            AND o.state IN ('ready', 'sent'))
    FROM diffs d WHERE d.drop_after < :diffs
    UNION ALL
    SELECT 'deliveries', EXISTS (SELECT FROM diffs f WHERE f.diff_id = d.diff_id AND f.drop_after < 'infinity')
                         OR EXISTS (SELECT FROM tombstones t WHERE t.memory_id = d.memory_id)
                         OR (d.recipient_kind = 'peer' AND NOT EXISTS (
                             SELECT FROM holders h WHERE h.memory_id = d.memory_id AND h.peer_id = d.recipient))
    FROM deliveries d WHERE d.at < :deliveries
    UNION ALL
    SELECT 'a2a_tasks', false FROM a2a_tasks
    WHERE state IN ('completed', 'failed', 'canceled', 'rejected') AND updated_at < :a2a_tasks
    UNION ALL
    SELECT 'recall_log', false FROM recall_log WHERE created_at < :recalls
    UNION ALL
    SELECT 'sessions', session_is_held(s.agent_id, s.project_id, s.user_id, s.key)
    FROM session_contexts c JOIN sessions s ON s.id = c.session_id WHERE c.created_at < :recalls
    UNION ALL
    SELECT 'tombstone_records', t.purged_at IS NULL
           OR coalesce(t.hlc >= (SELECT hlc FROM missed WHERE missed.project_id = t.project_id), false)
           OR (t.cause = 'erase' AND EXISTS (SELECT FROM memories m WHERE m.id = t.memory_id))
           OR EXISTS (
               SELECT FROM members m LEFT JOIN sync_marks s ON s.peer_id = m.node_id AND s.project_id = m.project_id
               WHERE m.project_id = t.project_id AND m.node_id <> :node_id AND m.status <> 'decommissioned'
                 AND coalesce(s.acked_recv_seq, 0) < t.recv_seq)
           OR (t.home_node <> :node_id AND NOT EXISTS (
               SELECT FROM members h WHERE h.project_id = t.project_id AND h.node_id = t.home_node))
           OR EXISTS (SELECT FROM erasure_recipients r LEFT JOIN erasures e ON e.erasure_id = r.erasure_id
                      WHERE r.erasure_id = t.erasure_id AND e.role IS DISTINCT FROM 'peer'
                        AND r.status IN ('pending', 'partial', 'unreachable'))
    FROM tombstones t WHERE t.created_at < :tombstones
    UNION ALL
    SELECT 'outbox', false FROM outbox WHERE state IN ('done', 'released') AND done_at < :outbox
)
SELECT step, count(*) AS due, count(*) FILTER (WHERE stays) AS held FROM due GROUP BY step;

-- name: oldest_unacknowledged
-- The write time of the oldest tombstone that a member has not acknowledged.
SELECT min(t.created_at) FROM tombstones t
JOIN members m ON m.project_id = t.project_id AND m.node_id <> :node_id AND m.status <> 'decommissioned'
LEFT JOIN sync_marks s ON s.peer_id = m.node_id AND s.project_id = m.project_id
WHERE coalesce(s.acked_recv_seq, 0) < t.recv_seq;
