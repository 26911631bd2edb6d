-- A scope is an agent or a project; `ext_id` is its raw id, its handle a keyed hash of that. An
-- epoch is a generation of a scope, closed by an erasure; a fence is the signed record that blocks
-- its writes. `plan_*` lists the record ids (`rid`) that an erasure removes, `remove_*` deletes
-- them.

-- name: ensure_scope
-- Insert a scope in its first epoch, unless it exists.
INSERT INTO scopes (kind, ext_id, handle, open_epoch) VALUES (:kind, :ext_id, :handle, 1)
ON CONFLICT DO NOTHING;

-- name: share_scope
-- The epochs of a scope; a transaction that closes the epoch waits for this one.
SELECT scope_id, open_epoch, closed_epoch, moved_to FROM scopes WHERE kind = :kind AND handle = :handle FOR SHARE;

-- name: lock_scope
-- A scope, locked against writers.
SELECT scope_id, kind, ext_id, handle, open_epoch, closed_epoch FROM scopes
WHERE kind = :kind AND handle = :handle FOR UPDATE;

-- name: close_epoch
-- Close all epochs up to this one. Irreversible.
UPDATE scopes SET open_epoch = NULL, closed_epoch = greatest(closed_epoch, :epoch) WHERE scope_id = :scope_id;

-- name: reopen
-- Open the next epoch of a closed scope.
UPDATE scopes SET open_epoch = closed_epoch + 1, ext_id = :ext_id WHERE scope_id = :scope_id AND open_epoch IS NULL
RETURNING open_epoch;

-- name: follow_reopening
-- Open the epoch of a project that another node reopened, if the previous epoch is closed here or
-- the project has no memories.
UPDATE scopes SET open_epoch = :epoch, closed_epoch = :epoch - 1, ext_id = :ext_id::bytea
WHERE scope_id = :scope_id
  AND (open_epoch IS NULL AND closed_epoch = :epoch - 1
       OR open_epoch < :epoch AND NOT EXISTS (SELECT FROM memories WHERE project_id = :ext_id::bytea));

-- name: clear_ext_id
-- Remove the raw id of a closed scope, unless an open hold refers to it, and the labels of its
-- tokens, and the restrictions of its users; the handle stays. For users, see user_scopes.sql.
WITH unrestricted AS (
    UPDATE scopes u SET restricted = false, ext_id = NULL, user_digest = NULL, owner_kind = NULL, owner_id = NULL
    FROM scopes s
    WHERE s.scope_id = :scope_id AND s.open_epoch IS NULL AND u.user_digest IS NOT NULL AND u.owner_id = s.ext_id
      AND u.open_epoch IS NOT NULL
), unlabelled AS (
    UPDATE issued_tokens t SET label = '', user_id = NULL FROM scopes s
    WHERE s.scope_id = :scope_id AND s.open_epoch IS NULL AND t.scope_id = s.scope_id
)
UPDATE scopes s SET ext_id = NULL WHERE s.scope_id = :scope_id AND s.open_epoch IS NULL AND s.kind <> 'user'
AND NOT EXISTS (SELECT FROM erasure_holds h WHERE h.scope_id = s.scope_id AND h.released_at IS NULL);

-- name: set_move
-- Store the node that an agent moves to, and the timestamp that the cards of that node must exceed;
-- NULL: the agent is hosted here.
UPDATE scopes SET moved_to = :home, moved_hlc = :hlc WHERE scope_id = :scope_id RETURNING ext_id;

-- name: moves
-- Agents that moved to another node.
SELECT ext_id AS agent_id, handle, name_handle, moved_to AS home, moved_hlc AS hlc FROM scopes
WHERE kind = 'agent' AND moved_to IS NOT NULL AND ext_id IS NOT NULL;

-- name: set_name
-- Store the keyed hash of a scope's name.
UPDATE scopes SET name_handle = :name_handle WHERE handle = :handle AND name_handle IS DISTINCT FROM :name_handle;

-- name: scope_by_name
-- The newest scope that had a name.
SELECT scope_id, kind, ext_id, handle, open_epoch, closed_epoch FROM scopes WHERE name_handle = :name_handle
ORDER BY scope_id DESC LIMIT 1;

-- name: unnamed_agents
-- Agents of this node whose scope lacks the keyed hash of the name.
SELECT a.agent_id FROM agents a JOIN scopes s ON s.kind = 'agent' AND s.ext_id = a.agent_id
WHERE s.name_handle IS NULL;

-- name: erased_agents
-- Handles, and keyed hashes of the names, of agents whose last epoch is closed.
SELECT handle, name_handle FROM scopes WHERE kind = 'agent' AND open_epoch IS NULL;

-- name: scope_by_ext_id
-- A scope by its raw id.
SELECT scope_id, kind, ext_id, handle, open_epoch, closed_epoch FROM scopes WHERE kind = :kind AND ext_id = :ext_id;

-- name: scope_by_handle
-- A scope by its handle.
SELECT scope_id, kind, ext_id, handle, open_epoch, closed_epoch FROM scopes WHERE kind = :kind AND handle = :handle;

-- name: has_erasures
-- Whether any scope was erased on this node.
SELECT EXISTS (SELECT FROM scopes WHERE closed_epoch > 0 OR ext_id IS NULL);

-- name: all_scopes
-- All scopes, locked, except users whose hold or restriction has ended.
SELECT scope_id, kind, ext_id, closed_epoch, owner_kind, owner_id, user_digest FROM scopes
WHERE kind <> 'user' OR ext_id IS NOT NULL OR closed_epoch > 0 ORDER BY scope_id FOR UPDATE;

-- name: set_handle
-- Replace the handle of a scope, and clear the hash of its name, which was made with the old key.
UPDATE scopes SET handle = :handle, name_handle = NULL WHERE scope_id = :scope_id;

-- name: plan_memories
-- Memories of a scope, or selected ones; descriptions of agents included, summaries not. Those
-- under a legal hold are kept; without any hold no row is checked.
SELECT encode(id, 'hex') AS rid,
       CASE WHEN NOT EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL) THEN 'remove'
            WHEN is_held(id, agent_id, project_id) THEN 'retain' ELSE 'remove' END AS plan
FROM memories
WHERE kind NOT IN ('l1', 'l2', 'beacon')
  AND ((agent_id = :agent AND agent_epoch <= :epoch) OR (project_id = :project AND project_epoch <= :epoch)
       OR id = ANY (:selected::bytea[]));

-- name: plan_summaries
-- Summaries of a scope, summaries with a member in the scope, and summaries without a cluster,
-- whose members are unknown, in projects of the agent or of a selected memory. A legal hold cannot
-- keep a summary with a member in the scope: a trigger deletes it with the member's vector.
WITH RECURSIVE inputs AS (
    SELECT DISTINCT e.cluster_id FROM embeddings e
    WHERE e.cluster_id IS NOT NULL
      AND (e.agent_id = :agent OR e.project_id = :project OR e.memory_id = ANY (:selected::bytea[]))
), touched AS (
    SELECT c.cluster_id, c.parent_id, c.aggregate_id FROM clusters c JOIN inputs i ON i.cluster_id = c.cluster_id
    UNION
    SELECT c.cluster_id, c.parent_id, c.aggregate_id FROM clusters c JOIN touched t ON t.parent_id = c.cluster_id
)
SELECT encode(id, 'hex') AS rid,
       CASE WHEN is_held(id, agent_id, project_id) AND NOT EXISTS (SELECT FROM touched WHERE aggregate_id = a.id)
            THEN 'retain'
            WHEN agent_id = :agent OR project_id = :project THEN 'remove' ELSE 'drop' END AS plan
FROM memories a
WHERE kind = :kind AND kind IN ('l1', 'l2', 'beacon')
  AND ((agent_id = :agent AND agent_epoch <= :epoch) OR (project_id = :project AND project_epoch <= :epoch)
       OR id IN (SELECT aggregate_id FROM touched)
       OR (NOT EXISTS (SELECT FROM clusters c WHERE c.aggregate_id = a.id)
           AND project_id IN (SELECT m.project_id FROM memories m
                              WHERE (m.agent_id = :agent AND m.agent_epoch <= :epoch
                                     OR m.id = ANY (:selected::bytea[])) AND m.project_id IS NOT NULL)));

-- name: remove_memories
-- Delete memories.
DELETE FROM memories WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: plan_embeddings
-- Vectors of a scope and of planned memories.
SELECT encode(memory_id, 'hex') || ':' || model AS rid, 'remove' AS plan FROM embeddings e
WHERE memory_id = ANY (:selected::bytea[])
   OR ((agent_id = :agent OR project_id = :project)
       AND NOT EXISTS (SELECT FROM memories m WHERE m.id = e.memory_id AND
                       CASE WHEN :project::bytea IS NULL THEN m.agent_epoch ELSE m.project_epoch END > :epoch))
UNION
SELECT encode(memory_id, 'hex') || ':' || model, 'remove'
FROM planned_memories JOIN embeddings USING (memory_id) WHERE erasure_id = :erasure_id;

-- name: remove_embeddings
-- Delete vectors.
DELETE FROM embeddings e USING unnest(:rids::text[]) AS r
WHERE e.memory_id = decode(left(r, 32), 'hex') AND e.model = substr(r, 34);

-- name: plan_history
-- Events of a scope and of planned memories; those of a memory under a legal hold are kept.
SELECT id::text AS rid,
       CASE WHEN NOT EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL) THEN 'remove'
            WHEN (SELECT is_held(m.id, m.agent_id, m.project_id) FROM memories m WHERE m.id = found.memory_id)
            THEN 'retain' ELSE 'remove' END AS plan
FROM (
    SELECT id, memory_id FROM memory_history h
    WHERE memory_id = ANY (:selected::bytea[])
       OR ((agent_id = :agent OR project_id = :project)
           AND NOT EXISTS (SELECT FROM memories m WHERE m.id = h.memory_id AND
                           CASE WHEN :project::bytea IS NULL THEN m.agent_epoch ELSE m.project_epoch END > :epoch))
    UNION
    SELECT h.id, h.memory_id FROM planned_memories p JOIN memory_history h ON h.memory_id = p.memory_id
    WHERE p.erasure_id = :erasure_id
) found;

-- name: remove_history
-- Delete events.
DELETE FROM memory_history WHERE id = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r);

-- name: plan_jobs
-- Jobs of a scope and of planned memories.
SELECT id::text AS rid, 'remove' AS plan FROM memory_jobs j
WHERE memory_id = ANY (:selected::bytea[]) OR target_id = ANY (:selected::bytea[])
   OR ((agent_id = :agent OR project_id = :project)
       AND NOT EXISTS (SELECT FROM memories m WHERE m.id = j.memory_id AND
                       CASE WHEN :project::bytea IS NULL THEN m.agent_epoch ELSE m.project_epoch END > :epoch))
UNION
SELECT j.id::text, 'remove' FROM planned_memories p JOIN memory_jobs j ON j.memory_id = p.memory_id
WHERE p.erasure_id = :erasure_id;

-- name: remove_jobs
-- Delete jobs.
DELETE FROM memory_jobs WHERE id = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r);

-- name: plan_recalls
-- Logged recalls of a scope, selected ones, and those that found planned or selected memories.
SELECT id::text AS rid, 'remove' AS plan FROM recall_log
WHERE agent_id = :agent OR project_id = :project OR question_id = ANY (:selected::bytea[])
UNION
SELECT l.id::text, 'remove' FROM recall_log l CROSS JOIN unnest(l.memory_ids) AS h (memory_id)
WHERE h.memory_id IN (SELECT memory_id FROM planned_memories WHERE erasure_id = :erasure_id AND tier = 'pg.memories'
                      UNION ALL SELECT unnest(:selected::bytea[]));

-- name: remove_recalls
-- Delete logged recalls. A selected one gets no tombstone, so its `selected_memories` row is
-- deleted here.
WITH gone AS (
    DELETE FROM recall_log WHERE id = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r) RETURNING question_id
)
DELETE FROM selected_memories s USING gone g WHERE s.memory_id = g.question_id;

-- name: plan_tasks
-- A2A tasks of a scope.
SELECT task_id AS rid, 'remove' AS plan FROM a2a_tasks WHERE agent_id = :agent OR project_id = :project;

-- name: remove_tasks
-- Delete A2A tasks.
DELETE FROM a2a_tasks WHERE task_id = ANY (:rids::text[]);

-- name: plan_diffs
-- Diffs (signed versions of memories) of a scope and of planned memories.
SELECT encode(diff_id, 'hex') AS rid, 'remove' AS plan FROM diffs
WHERE (agent_id = :agent AND agent_epoch <= :epoch) OR (project_id = :project AND project_epoch <= :epoch)
   OR memory_id = ANY (:selected::bytea[])
UNION
SELECT encode(d.diff_id, 'hex'), 'remove' FROM planned_memories p JOIN diffs d ON d.memory_id = p.memory_id
WHERE p.erasure_id = :erasure_id;

-- name: remove_diffs
-- Delete diffs.
DELETE FROM diffs WHERE diff_id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: plan_marks
-- Marks of planned diffs; consolidation can add one until its diff is deleted.
SELECT DISTINCT encode(k.diff_id, 'hex') || ':' || k.mark AS rid, 'remove' AS plan
FROM erasure_batches b CROSS JOIN unnest(b.rids) AS r JOIN diff_marks k ON k.diff_id = decode(r, 'hex')
WHERE b.erasure_id = :erasure_id AND b.tier = 'pg.diffs';

-- name: remove_marks
-- Delete marks.
DELETE FROM diff_marks k USING unnest(:rids::text[]) AS r
WHERE k.diff_id = decode(left(r, 64), 'hex') AND k.mark = substr(r, 66);

-- name: plan_accesses
-- Recall counts of planned memories, also of those under a legal hold.
SELECT DISTINCT encode(memory_id, 'hex') AS rid, 'remove' AS plan
FROM planned_memories JOIN memory_accesses USING (memory_id) WHERE erasure_id = :erasure_id;

-- name: remove_accesses
-- Delete recall counts.
DELETE FROM memory_accesses WHERE memory_id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: plan_withdrawals
-- Withdrawals (revocations of sharing) of a scope, and those that other agents signed for planned
-- memories.
SELECT encode(memory_id, 'hex') || ':' || encode(agent_id, 'hex') AS rid, 'remove' AS plan FROM withdrawals
WHERE (agent_id = :agent AND agent_epoch <= :epoch) OR (project_id = :project AND project_epoch <= :epoch)
UNION
SELECT encode(memory_id, 'hex') || ':' || encode(agent_id, 'hex'), 'remove'
FROM planned_memories JOIN withdrawals USING (memory_id) WHERE erasure_id = :erasure_id;

-- name: remove_withdrawals
-- Delete withdrawals; the fence of the erasure refuses the same copies.
DELETE FROM withdrawals w USING unnest(:rids::text[]) AS r
WHERE w.memory_id = decode(left(r, 32), 'hex') AND w.agent_id = decode(substr(r, 34), 'hex');

-- name: plan_deliveries
-- Deliveries to the agent, and deliveries of planned memories to agents of this node.
SELECT seq::text AS rid, 'remove' AS plan FROM (
    SELECT seq, memory_id FROM deliveries
    WHERE recipient_kind = 'agent' AND (recipient = :agent OR project_id = :project)
    UNION
    SELECT d.seq, d.memory_id FROM planned_memories p JOIN deliveries d ON d.memory_id = p.memory_id
    WHERE p.erasure_id = :erasure_id AND d.recipient_kind = 'agent'
) found
WHERE NOT EXISTS (SELECT FROM memories m WHERE m.id = found.memory_id AND m.project_id = :project
                  AND m.project_epoch > :epoch);

-- name: remove_deliveries
-- Delete deliveries.
DELETE FROM deliveries WHERE seq = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r);

-- name: plan_agents
-- The row of the agent.
SELECT encode(agent_id, 'hex') AS rid, 'remove' AS plan FROM agents WHERE agent_id = :agent;

-- name: remove_agents
-- Delete agents.
DELETE FROM agents WHERE agent_id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: plan_cards
-- Cards of the agent, or of all agents in the project.
SELECT encode(agent_id, 'hex') || ':' || encode(project_id, 'hex') AS rid, 'remove' AS plan FROM agent_cards
WHERE agent_id = :agent OR project_id = :project;

-- name: remove_cards
-- Delete cards.
DELETE FROM agent_cards c USING unnest(:rids::text[]) AS r
WHERE c.agent_id = decode(left(r, 32), 'hex') AND c.project_id = decode(substr(r, 34), 'hex');

-- name: plan_profiles
-- Interest profiles in the project, and those of the node that hosts the agent, in the agent's
-- projects.
SELECT encode(p.node_id, 'hex') || ':' || encode(p.project_id, 'hex') AS rid, 'remove' AS plan
FROM profiles p
WHERE p.project_id = :project OR EXISTS (
          SELECT FROM agent_cards c
          WHERE c.agent_id = :agent AND c.project_id = p.project_id AND c.home_node = p.node_id)
      OR EXISTS (  -- a late copy, after the cards were deleted
          SELECT FROM fences f WHERE f.erasure_id = :erasure_id AND f.home = p.node_id
          AND p.project_id = ANY (f.projects) AND p.version < f.hlc);

-- name: remove_profiles
-- Delete interest profiles.
DELETE FROM profiles p USING unnest(:rids::text[]) AS r
WHERE p.node_id = decode(left(r, 32), 'hex') AND p.project_id = decode(substr(r, 34), 'hex');

-- name: scoped_tables
-- Tables that have a scope column or a column of type memory_id, and tables with a foreign key to
-- one.
WITH RECURSIVE tables AS (
    SELECT c.oid, c.relname::text AS name FROM pg_class c
    WHERE c.relnamespace = current_schema()::regnamespace AND c.relkind IN ('r', 'p')
), marked AS (
    SELECT t.oid, t.name FROM tables t
    WHERE EXISTS (
        SELECT FROM pg_attribute a LEFT JOIN pg_type y ON y.oid = a.atttypid
        WHERE a.attrelid = t.oid AND a.attnum > 0 AND NOT a.attisdropped
          AND (a.attname = ANY (:columns::text[]) OR y.typname = 'memory_id'))
    UNION
    SELECT t.oid, t.name FROM tables t JOIN pg_constraint k ON k.conrelid = t.oid AND k.contype = 'f'
    JOIN marked m ON m.oid = k.confrelid
)
SELECT m.name, coalesce(array_agg(a.attname::text ORDER BY a.attnum)
                        FILTER (WHERE a.attname = ANY (:columns::text[])), '{}') AS scope_columns,
       coalesce(array_agg(a.attname::text ORDER BY a.attnum)
                FILTER (WHERE y.typname = 'memory_id'), '{}') AS memory_columns
FROM marked m JOIN pg_attribute a ON a.attrelid = m.oid AND a.attnum > 0 AND NOT a.attisdropped
LEFT JOIN pg_type y ON y.oid = a.atttypid
GROUP BY m.name ORDER BY m.name;

-- name: missing_tables
-- Those of the given tables that do not exist.
SELECT DISTINCT name FROM unnest(:names::text[]) AS n (name) WHERE to_regclass(name) IS NULL ORDER BY name;

-- name: count_references
-- Deliveries of these memories to agents, and logged recalls that found one of them.
SELECT (SELECT count(*) FROM deliveries WHERE recipient_kind = 'agent' AND memory_id = ANY (:ids::bytea[])),
       (SELECT count(*) FROM recall_log WHERE memory_ids && (SELECT :ids::bytea[]));

-- name: count_marks
-- Marks of planned diffs.
SELECT count(*) FROM erasure_batches b CROSS JOIN unnest(b.rids) AS r JOIN diff_marks k ON k.diff_id = decode(r, 'hex')
WHERE b.erasure_id = :erasure_id AND b.tier = 'pg.diffs';

-- name: count_profiles
-- The number of interest profiles of an erased agent's home node that are older than the fence.
SELECT count(*) FROM profiles p JOIN fences f ON f.home = p.node_id AND p.project_id = ANY (f.projects)
WHERE f.erasure_id = :erasure_id AND p.version < f.hlc;

-- name: count_live
-- The number of these memories that are live.
SELECT count(*) FROM live_rows WHERE id = ANY (:ids::bytea[]);

-- name: count_words
-- The number of these memories that a full-text search for the given texts finds.
SELECT count(*) FROM memories m
JOIN unnest(:queries::text[]) AS q (query) ON m.words @@ q.query::tsquery
WHERE m.id = ANY (:ids::bytea[]);

-- name: count_canaries
-- Rows written since the erasure began that contain one of the given byte strings.
SELECT (SELECT count(*) FROM ledger l, unnest(:canaries::bytea[]) AS c (raw)
        WHERE l.seq >= :intent_seq AND position(c.raw IN l.payload) > 0) AS ledger,
       (SELECT count(*) FROM outbox o, unnest(:canaries::bytea[]) AS c (raw)
        WHERE o.created_at >= :since AND position(c.raw IN o.body) > 0) AS outbox;
