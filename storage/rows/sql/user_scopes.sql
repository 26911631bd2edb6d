-- A user's scope is what one owner, an agent or a project, keeps for them. `:user` is the digest of
-- their id. The `plan_*` queries list the records of a tier as in scopes.sql; `:selected` are the
-- user's memories. No query here may read the rows of other users.

-- name: use_indexes
-- Plan this transaction's queries with their arguments, which removes the conditions for other
-- kinds of scope, and by index, since the planner has no statistics about users.
SELECT set_config('plan_cache_mode', 'force_custom_plan', true), set_config('enable_seqscan', 'off', true),
       set_config('jit', 'off', true);

-- name: next_epoch
-- The epoch that an erasure would end now: the one being erased, else the first without a fence.
SELECT CASE WHEN s.scope_id IS NOT NULL AND s.open_epoch IS NULL THEN s.closed_epoch
            ELSE greatest(s.closed_epoch, f.epoch, 0) + 1 END AS epoch,
       s.scope_id IS NOT NULL AND s.open_epoch IS NULL AS is_running
FROM (SELECT max(epoch_floor) AS epoch FROM fences WHERE scope_kind = 'user' AND scope_handle = :handle) f
LEFT JOIN scopes s ON s.kind = 'user' AND s.handle = :handle;

-- name: identify
-- Store whose rows a scope covers.
UPDATE scopes SET ext_id = :ext_id, user_digest = :user, owner_kind = :owner_kind, owner_id = :owner
WHERE scope_id = :scope_id;

-- name: close
-- Refuse the user's writes for the erasure of an epoch, which also ends a restriction.
UPDATE scopes SET open_epoch = NULL, closed_epoch = greatest(closed_epoch, :epoch), restricted = false,
    erased_hlc = greatest(erased_hlc, :hlc)
WHERE scope_id = :scope_id;

-- name: reopen
-- Accept the user's writes again, unless one of their erasures is still running.
UPDATE scopes s SET open_epoch = closed_epoch + 1, erased_hlc = greatest(erased_hlc, :hlc)
WHERE scope_id = :scope_id AND open_epoch IS NULL
  AND NOT EXISTS (SELECT FROM erasures e WHERE e.scope_id = s.scope_id AND e.state NOT IN ('certified', 'closed'));

-- name: refuse_until
-- Refuse what was captured for the user up to a timestamp.
UPDATE scopes SET erased_hlc = greatest(erased_hlc, :hlc) WHERE scope_id = :scope_id;

-- name: anonymise
-- Keep only the handle of scopes that are not being erased, restricted or held.
UPDATE scopes s SET ext_id = NULL, user_digest = NULL, owner_kind = NULL, owner_id = NULL
WHERE user_digest IS NOT NULL AND open_epoch IS NOT NULL AND NOT restricted
  AND NOT EXISTS (SELECT FROM erasure_holds h WHERE h.scope_id = s.scope_id AND h.released_at IS NULL);

-- name: set_restricted
-- Place or lift the restriction of a user.
UPDATE scopes SET restricted = :restricted WHERE scope_id = :scope_id;

-- name: end_restrictions
-- Lift the restrictions of one user, or of all, for an owner and for the agents of that project,
-- where no memory is left to restrict.
UPDATE scopes s SET restricted = false
WHERE user_digest IS NOT NULL AND restricted AND user_digest = coalesce(:user::bytea, user_digest)
  AND (owner_id = :owner OR owner_id IN (SELECT agent_id FROM agents WHERE project_id = :owner
                                         UNION ALL SELECT agent_id FROM agent_cards WHERE project_id = :owner))
  AND NOT EXISTS (SELECT FROM memories m
                  WHERE m.user_id IS NOT NULL AND user_digest(m.user_id) = s.user_digest
                    AND s.owner_id IN (m.agent_id, m.project_id)
                    AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id))
RETURNING owner_kind, owner_id, user_digest;

-- name: restricted_in_closed
-- The users whose restrictions `clear_ext_id` of scopes.sql ends.
WITH closed AS (SELECT ext_id FROM scopes WHERE scope_id = :scope_id AND open_epoch IS NULL)
SELECT owner_kind, owner_id, user_digest FROM scopes
WHERE user_digest IS NOT NULL AND restricted AND open_epoch IS NOT NULL AND owner_id = (SELECT ext_id FROM closed);

-- name: count_held
-- The number of scopes among the same ones that are under a legal hold.
SELECT count(*) FROM scopes s
WHERE user_digest IS NOT NULL AND user_digest = coalesce(:user::bytea, user_digest)
  AND (owner_id = :owner OR owner_id IN (SELECT agent_id FROM agents WHERE project_id = :owner
                                         UNION ALL SELECT agent_id FROM agent_cards WHERE project_id = :owner))
  AND EXISTS (SELECT FROM erasure_holds h WHERE h.scope_id = s.scope_id AND h.released_at IS NULL);

-- name: state
-- Whether a user is being erased or is restricted, for this agent or its project.
SELECT bool_or(open_epoch IS NULL) AS erasing, bool_or(restricted) AS restricted FROM scopes
WHERE user_digest = :user AND owner_id IN (:agent, :project);

-- name: memories
-- The user's memories in any state.
SELECT id, origin_node, first_hlc, hlc, announced_at IS NOT NULL AS is_shared FROM memories
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id) ORDER BY id;

-- name: has_unerased
-- Whether the user has a memory from up to a timestamp that has no tombstone.
SELECT count(*) > 0 FROM memories m
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id)
  AND first_hlc <= :hlc AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id OFFSET 0);

-- name: projects
-- The projects whose members may have copies of an agent's memories for the user.
SELECT project_id FROM memories
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND agent_id = :owner AND project_id IS NOT NULL
UNION SELECT project_id FROM agent_cards WHERE agent_id = :owner;

-- name: usage
-- As `usage_of_agent` of memories.sql, for one user of an agent.
SELECT count(*) AS memories,
       coalesce(sum(octet_length(coalesce(m.original, m.content)) + coalesce(octet_length(m.metadata::text), 0)
                    + octet_length(array_to_string(m.tags, ''))
                    + octet_length(concat(m.who, m.scope_label, m.source_type, m.source_id, m.sequence, m.idempotency_key))
                    + (SELECT coalesce(sum(octet_length(h.old_content)), 0) FROM memory_history h WHERE h.memory_id = m.id)),
                0) AS bytes
FROM memories m
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id)
  AND kind = 'cell' AND origin_node = :node_id;

-- name: unknown_intents
-- Erasures that are in the ledger and have no row, as after the restore of a backup, unless their
-- scope is known to be of another kind. Oldest first.
SELECT i.entry ->> 'erasure_id' AS erasure_id, decode(i.entry ->> 'scope_handle', 'hex') AS handle,
       (i.entry ->> 'epoch')::integer AS epoch, (i.entry ->> 'at')::timestamptz AS at
FROM (SELECT seq, convert_from(payload, 'UTF8')::jsonb AS entry FROM ledger WHERE kind = 'intent') i
WHERE NOT EXISTS (SELECT FROM erasures e WHERE e.erasure_id = i.entry ->> 'erasure_id')
  AND NOT EXISTS (SELECT FROM scopes s WHERE s.handle = decode(i.entry ->> 'scope_handle', 'hex')
                  AND (s.kind <> 'user' OR s.closed_epoch >= (i.entry ->> 'epoch')::integer))
ORDER BY i.seq;

-- name: plan_summaries
-- Summaries of the clusters that contain one of the user's memories.
WITH RECURSIVE touched AS (
    SELECT cluster_id, parent_id, aggregate_id FROM clusters
    WHERE cluster_id = ANY (ARRAY(SELECT cluster_id FROM embeddings WHERE memory_id = ANY (:selected::bytea[])))
    UNION
    SELECT c.cluster_id, c.parent_id, c.aggregate_id FROM clusters c JOIN touched t ON t.parent_id = c.cluster_id
)
SELECT encode(id, 'hex') AS rid, 'drop' AS plan FROM memories
WHERE id = ANY (ARRAY(SELECT aggregate_id FROM touched)) AND kind = :kind;

-- name: plan_recalls
-- The user's logged recalls, and others that found one of their memories.
SELECT id::text AS rid, 'remove' AS plan FROM recall_log
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id)
UNION
SELECT l.id::text, 'remove' FROM unnest(:selected::bytea[]) AS s (id) JOIN recall_log l ON l.memory_ids @> ARRAY[s.id];

-- name: plan_tasks
-- The user's A2A tasks.
SELECT task_id AS rid, 'remove' AS plan FROM a2a_tasks
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id);

-- name: plan_history
-- The events of the user's memories, also of forgotten ones; those under a legal hold are kept.
SELECT h.id::text AS rid,
       CASE WHEN m.id IS NULL OR NOT EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL) THEN 'remove'
            WHEN is_held(m.id, m.agent_id, m.project_id) THEN 'retain' ELSE 'remove' END AS plan
FROM (SELECT id, memory_id, true AS is_selected FROM memory_history WHERE memory_id = ANY (:selected::bytea[])
      UNION ALL
      SELECT id, memory_id, false FROM memory_history
      WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id)
        AND memory_id <> ALL (:selected::bytea[])) h
LEFT JOIN LATERAL (SELECT id, agent_id, project_id FROM memories WHERE id = h.memory_id OFFSET 0) m ON true
WHERE h.is_selected OR m.id IS NULL;

-- name: tokens
-- The user's tokens that give access to the owner's data.
SELECT t.token_id FROM issued_tokens t LEFT JOIN scopes s ON s.scope_id = t.scope_id
WHERE t.user_id IS NOT NULL AND user_digest(t.user_id) = :user
  AND (t.scope_id IS NULL OR s.ext_id = :owner
       OR EXISTS (SELECT FROM agents a WHERE (a.agent_id, a.project_id) IN ((s.ext_id, :owner), (:owner, s.ext_id))));

-- name: anonymise_tokens
-- Delete the user's id and the label from the records of tokens.
UPDATE issued_tokens SET user_id = NULL, label = '' WHERE token_id = ANY (:ids::text[]);

-- name: plan_sessions
-- The user's sessions.
SELECT encode(id, 'hex') AS rid, 'remove' AS plan FROM sessions
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id);

-- name: plan_contexts
-- The contexts of the user's sessions.
SELECT c.id::text AS rid, 'remove' AS plan FROM sessions s JOIN session_contexts c ON c.session_id = s.id
WHERE s.user_id IS NOT NULL AND user_digest(s.user_id) = :user AND :owner IN (s.agent_id, s.project_id);

-- name: plan_uses
-- The entries of those contexts, and those of the user's memories in any context.
SELECT u.context_id || ':' || u.rank AS rid, 'remove' AS plan
FROM sessions s JOIN session_contexts c ON c.session_id = s.id JOIN session_memories u ON u.context_id = c.id
WHERE s.user_id IS NOT NULL AND user_digest(s.user_id) = :user AND :owner IN (s.agent_id, s.project_id)
UNION
SELECT context_id || ':' || rank, 'remove' FROM session_memories WHERE memory_id = ANY (:selected::bytea[]);
