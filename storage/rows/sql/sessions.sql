-- Sessions. The turns and the summary of one are the memories of its owner whose sequence is its key.

-- name: get
-- A session by its owner and key.
SELECT * FROM sessions
WHERE agent_id = :agent_id AND key = :key
  AND (user_id = :user_id::text OR (user_id IS NULL AND :user_id::text IS NULL))
  AND project_id IS NOT DISTINCT FROM :project_id::bytea;

-- name: open
-- Create sessions, or reopen those with these keys. Arrays come from sub-selects, so that one plan serves all lengths.
WITH given AS (
    SELECT uuid_send(gen_random_uuid()) AS id, *
    FROM unnest((SELECT :agent_ids::bytea[]), (SELECT :project_ids::bytea[]), (SELECT :user_ids::text[]),
                (SELECT :keys::text[]), (SELECT :harnesses::text[]), (SELECT :times::timestamptz[]),
                (SELECT :next_positions::integer[]), (SELECT :gets_only_new::boolean[]))
         AS u (agent_id, project_id, user_id, key, harness, at, next_position, gets_only_new)
)
INSERT INTO sessions AS s (id, agent_id, project_id, user_id, key, harness, started_at, active_at, next_position, gets_only_new)
SELECT id, agent_id, project_id, user_id, key, harness, at, at, next_position, coalesce(gets_only_new, false) FROM given
ON CONFLICT (agent_id, key, user_id, project_id) DO UPDATE
SET harness = coalesce(excluded.harness, s.harness), started_at = least(s.started_at, excluded.started_at),
    active_at = greatest(s.active_at, excluded.active_at), ended_at = NULL,
    next_position = greatest(s.next_position, excluded.next_position),
    gets_only_new = coalesce((SELECT g.gets_only_new FROM given g WHERE g.id = excluded.id), s.gets_only_new)
RETURNING *;

-- name: close
-- End a session.
UPDATE sessions SET ended_at = greatest(:at::timestamptz, active_at), extract = :extract::integer[]
WHERE id = :id RETURNING *;

-- name: mark_summarised
-- Record that the summary covers all turns so far.
UPDATE sessions SET summarised_to = next_position WHERE id = :id;

-- name: set_checkpoint
-- Replace the checkpoint.
UPDATE sessions SET checkpoint = :entities::bytea[] WHERE id = :id;

-- name: page
-- Sessions of an owner, the most recently active first.
SELECT * FROM sessions s
WHERE agent_id = :agent_id AND coalesce(user_id, '') = coalesce(:user_id::text, '')
  AND project_id IS NOT DISTINCT FROM :project_id::bytea AND {is_listed_session}
ORDER BY active_at DESC, id LIMIT :limit OFFSET :offset;

-- name: page_of_all_users
-- As `page`, for all users of the agent. They are sorted first, so that only those up to the page are looked into.
SELECT * FROM (
    SELECT * FROM sessions WHERE agent_id = :agent_id AND project_id IS NOT DISTINCT FROM :project_id::bytea
    ORDER BY active_at DESC, id OFFSET 0
) s WHERE {is_listed_session}
ORDER BY active_at DESC, id LIMIT :limit OFFSET :offset;

-- name: page_after
-- The sessions after a cursor, in the order that they had at `as_of`, when the first page was read.
-- One that has been active since keeps the place of its last turn before that time.
SELECT * FROM (
    SELECT s.*, listed.at AS listed_at FROM sessions s, LATERAL (
        SELECT CASE WHEN s.active_at <= :as_of THEN s.active_at ELSE greatest(s.started_at, (
            SELECT max(m.created_at) FROM memories m
            WHERE m.sequence = s.key AND m.position IS NOT NULL AND m.agent_id = s.agent_id
              AND user_key(m.user_id) = user_key(s.user_id) AND m.created_at <= :as_of
        )) END AS at
    ) listed
    WHERE s.agent_id = :agent_id AND s.project_id IS NOT DISTINCT FROM :project_id::bytea
      AND (:all_users::boolean OR coalesce(s.user_id, '') = coalesce(:user_id::text, ''))
      AND s.id <> :id::bytea AND (listed.at < :at OR (listed.at = :at AND s.id > :id::bytea))
    ORDER BY listed.at DESC, s.id OFFSET 0
) s WHERE {is_listed_session}
ORDER BY listed_at DESC, id LIMIT :limit;

-- name: count_turns
-- The number of readable turns in each of these sessions.
SELECT s.id, (
    SELECT count(*) FROM live_rows m
    WHERE m.sequence = s.key AND user_key(m.user_id) = user_key(s.user_id) AND m.position IS NOT NULL
      AND (m.agent_id, m.project_id) IS NOT DISTINCT FROM (s.agent_id, s.project_id)
      AND m.visibility <> 'archived' AND m.superseded_by IS NULL AND (m.expires_at IS NULL OR m.expires_at > :now)
) FROM sessions s WHERE s.id = ANY ((SELECT :ids::bytea[])::bytea[]);

-- name: idle
-- Open sessions without activity since a time.
SELECT * FROM sessions WHERE ended_at IS NULL AND active_at < :before ORDER BY active_at LIMIT :limit;

-- name: rewind
-- Let a session continue at an earlier position.
UPDATE sessions SET next_position = :position::integer, summarised_to = least(summarised_to, :position::integer)
WHERE agent_id = :agent_id AND key = :key
  AND (user_id = :user_id::text OR (user_id IS NULL AND :user_id::text IS NULL))
  AND project_id IS NOT DISTINCT FROM :project_id::bytea;

-- name: rewind_contexts
-- Before `rewind`: the contexts since the last turn were built for the new turn at a position, and move there.
-- Those of the turns that it replaces move to -1, where no transcript shows them.
UPDATE session_contexts c SET position = CASE WHEN c.position >= s.next_position THEN :position::integer ELSE -1 END
FROM sessions s
WHERE c.session_id = s.id AND c.position >= :position::integer AND s.agent_id = :agent_id AND s.key = :key
  AND (s.user_id = :user_id::text OR (s.user_id IS NULL AND :user_id::text IS NULL))
  AND s.project_id IS NOT DISTINCT FROM :project_id::bytea;

-- name: edits
-- The positions in a range at which a turn has taken the place of others, with their number.
SELECT new.position, count(*) FROM memories m JOIN memories new ON new.id = m.superseded_by
WHERE m.sequence = :key AND m.position >= :first::integer AND m.agent_id = :agent_id
  AND m.project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
  AND m.source_id LIKE 'abandoned:%' AND m.deleted_at IS NULL
  AND new.position BETWEEN :first::integer AND :last::integer
  AND new.sequence = m.sequence AND new.superseded_by IS NULL AND new.deleted_at IS NULL
GROUP BY new.position ORDER BY new.position;

-- name: release_turns
-- Free the source ids of the turns from a position on. A turn is abandoned once it is also superseded or deleted.
UPDATE memories m SET source_id = 'abandoned:' || encode(m.id, 'hex')
WHERE sequence = :key AND position >= :position::integer AND agent_id = :agent_id
  AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
  AND kind = 'cell'
RETURNING id, superseded_by IS NULL AND deleted_at IS NULL AS is_current, deleted_at IS NOT NULL AS is_deleted;

-- name: fingerprints
-- The turns outside a range of positions, with the digest of the text as it was sent. An abandoned turn
-- counts only if it is also deleted, and has no position.
SELECT CASE WHEN NOT is_abandoned THEN position END AS position, who, substring(source_digest FOR 8) AS digest,
       CASE WHEN dated THEN created_at END AS said_at, is_removed, first_hlc AS stamp
FROM (VALUES (0, :unread_from::integer - 1), (:unread_to::integer, 2147483647)) AS part (low, high), LATERAL (
    SELECT position, who, source_digest, dated, created_at, first_hlc,
           deleted_at IS NOT NULL OR coalesce(expires_at <= :now, false) AS is_removed,
           source_id LIKE 'abandoned:%' AND (superseded_by IS NOT NULL OR deleted_at IS NOT NULL) AS is_abandoned
    FROM memories m
    WHERE sequence = :key AND position BETWEEN part.low AND part.high AND agent_id = :agent_id
      AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
      AND source_type = 'turn' AND source_digest IS NOT NULL
    OFFSET 0
) turn
WHERE is_removed OR NOT is_abandoned;

-- name: given_turns
-- The turns, also the abandoned and the deleted ones. With a period, only those that were given a time within it.
SELECT id, who, substring(source_digest FOR 8), created_at, deleted_at IS NOT NULL OR coalesce(expires_at <= :now, false)
FROM (
    SELECT id, who, position, source_digest, dated, created_at, deleted_at, expires_at
    FROM memories m
    WHERE sequence = :key AND position >= 0 AND agent_id = :agent_id
      AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
      AND source_type = 'turn' AND source_digest IS NOT NULL
    OFFSET 0
) turn
WHERE :since::timestamptz IS NULL OR (dated AND created_at >= :since AND created_at < :until::timestamptz)
ORDER BY created_at, position;

-- name: is_of_a_user
-- Whether an agent has a session with this key for any user.
SELECT EXISTS (SELECT FROM sessions WHERE agent_id = :agent_id AND key = :key AND user_id IS NOT NULL);

-- name: concurrent
-- The keys of an owner's other sessions of a program that were going on during a period.
SELECT key FROM sessions
WHERE agent_id = :agent_id AND project_id IS NOT DISTINCT FROM :project_id::bytea
  AND user_id IS NOT DISTINCT FROM :user_id::text AND key <> :key AND harness = :harness
  AND started_at <= :until AND active_at >= :since;

-- name: get_many
-- Sessions by their owners and keys.
SELECT s.* FROM unnest((SELECT :agent_ids::bytea[]), (SELECT :project_ids::bytea[]), (SELECT :user_ids::text[]),
                       (SELECT :keys::text[])) AS e (agent_id, project_id, user_id, key)
CROSS JOIN LATERAL (
    SELECT * FROM sessions s
    WHERE s.agent_id = e.agent_id AND s.key = e.key AND s.project_id IS NOT DISTINCT FROM e.project_id
      AND (s.user_id = e.user_id OR (s.user_id IS NULL AND e.user_id IS NULL)) OFFSET 0) s;

-- name: endings
-- For each session its next position, whether it has lost turns, and its turns from a position on, without the
-- abandoned ones. IS NOT DISTINCT FROM keeps the planner from choosing the index of agents.
SELECT (SELECT next_position FROM sessions s
        WHERE s.agent_id = e.agent_id AND s.key = e.key AND s.project_id IS NOT DISTINCT FROM e.project_id
          AND (s.user_id = e.user_id OR (s.user_id IS NULL AND e.user_id IS NULL))),
       coalesce(turns.has_removed, false)
           OR EXISTS (SELECT FROM removal_marks r WHERE r.mark = e.mark OFFSET 0)
           OR EXISTS (SELECT FROM forgotten_texts f WHERE f.session_mark = e.mark AND f.turn_mark IS NOT NULL OFFSET 0),
       coalesce(turns.positions, '{}'), coalesce(turns.digests, '{}'), coalesce(turns.speakers, '{}')
FROM unnest((SELECT :agent_ids::bytea[]), (SELECT :project_ids::bytea[]), (SELECT :user_ids::text[]),
            (SELECT :keys::text[]), (SELECT :marks::bytea[]), (SELECT :firsts::integer[]))
     WITH ORDINALITY AS e (agent_id, project_id, user_id, key, mark, first, number)
CROSS JOIN LATERAL (
    SELECT array_agg(position ORDER BY position) AS positions, array_agg(who ORDER BY position) AS speakers,
           array_agg(CASE WHEN source_type = 'turn' THEN substring(source_digest FOR 8) END ORDER BY position) AS digests,
           bool_or(deleted_at IS NOT NULL OR expires_at <= :now) AS has_removed
    FROM memories m
    WHERE sequence = e.key AND user_key(m.user_id) = user_key(e.user_id) AND position >= e.first
      AND m.agent_id IS NOT DISTINCT FROM e.agent_id AND m.project_id IS NOT DISTINCT FROM e.project_id
      AND (coalesce(source_id, '') NOT LIKE 'abandoned:%' OR superseded_by IS NULL OR deleted_at IS NOT NULL)
) turns
ORDER BY e.number;

-- name: next_position
-- The position after a session's last turn.
SELECT {next_position};

-- name: earlier_attempt
-- Where a session ends, and what is left of turns with these idempotency keys or texts. It has a row for each
-- turn that is still stored, and at least one. Each half of the union has its own partial index.
SELECT {next_position} AS next_position,
       (SELECT max(stamp) FROM removal_marks WHERE mark = :session_mark) AS erased_stamp,
       (SELECT max(stamp) FROM forgotten_texts
        WHERE session_mark = :session_mark AND turn_mark = ANY ((SELECT :text_marks::bytea[])::bytea[])) AS forgotten_stamp,
       ARRAY(SELECT mark FROM removal_marks
             WHERE mark = ANY ((SELECT :key_marks::bytea[])::bytea[]) AND expires_at > :now) AS removed_keys,
       m.idempotency_key, m.id, substring(m.source_digest FOR 8) AS digest, m.deleted_at IS NOT NULL AS is_deleted
FROM (SELECT) AS one LEFT JOIN (
    SELECT id, agent_id, project_id, idempotency_key, source_digest, deleted_at FROM memories
    WHERE idempotency_key = ANY ((SELECT :keys::text[])::text[]) AND user_key(user_id) = user_key(:user_id)
      AND idempotency_key IS NOT NULL AND deleted_at IS NULL AND visibility <> 'archived'
    UNION ALL
    SELECT id, agent_id, project_id, idempotency_key, source_digest, deleted_at FROM memories
    WHERE idempotency_key = ANY ((SELECT :keys::text[])::text[]) AND user_key(user_id) = user_key(:user_id)
      AND idempotency_key IS NOT NULL AND (deleted_at IS NOT NULL OR visibility = 'archived')
    OFFSET 0
) m ON m.agent_id = :agent_id AND m.project_id IS NOT DISTINCT FROM :project_id::bytea;

-- name: abandoned_copies
-- The abandoned turns that have the speaker and the text of one of these turns, in the same session.
WITH turns AS MATERIALIZED (
    SELECT agent_id, project_id, user_id, sequence, who, substring(source_digest FOR 8) AS digest
    FROM memories WHERE id = ANY ((SELECT :ids::bytea[])::bytea[])
)
SELECT copy.id FROM (SELECT DISTINCT user_id, sequence FROM turns) AS session, LATERAL (
    SELECT id, agent_id, project_id, who, substring(source_digest FOR 8) AS digest FROM memories m
    WHERE m.sequence = session.sequence AND user_key(m.user_id) = user_key(session.user_id)
      AND m.source_id LIKE 'abandoned:%' AND num_nonnulls(m.superseded_by, m.deleted_at) > 0
    OFFSET 0
) AS copy
WHERE EXISTS (
    SELECT FROM turns t WHERE t.digest = copy.digest AND t.sequence = session.sequence AND t.agent_id = copy.agent_id
      AND (t.project_id, t.user_id, t.who) IS NOT DISTINCT FROM (copy.project_id, session.user_id, copy.who)
);

-- name: repeated_messages
-- The other turns in which the speaker of one of these turns has said the same to its agent, for the same user.
SELECT DISTINCT ON (m.id) m.* FROM memories t
JOIN live_rows m ON m.user_id = t.user_id AND m.agent_id = t.agent_id AND m.type = t.type AND m.who = t.who
 AND m.project_id IS NOT DISTINCT FROM t.project_id AND m.id <> t.id AND m.content = t.content
WHERE t.id = ANY ((SELECT :ids::bytea[])::bytea[]);

-- name: compaction_summaries
-- The summaries that the program of a session, such as Claude Code, has written after one of these turns.
SELECT DISTINCT m.id FROM memories t
JOIN sessions s ON s.agent_id = t.agent_id AND s.key = t.sequence AND t.position < s.summarised_to
 AND (s.user_id, s.project_id) IS NOT DISTINCT FROM (t.user_id, t.project_id)
CROSS JOIN LATERAL (
    SELECT id FROM memories m
    WHERE {is_turn_of_summary} AND m.position IS NULL AND m.source_type = 'session-summary' AND m.updated_by = s.harness
    OFFSET 0
) m
WHERE t.id = ANY ((SELECT :ids::bytea[])::bytea[]);

-- name: turns
-- The readable turns from a position on.
SELECT m.* FROM live_rows m
WHERE sequence = :key AND position >= :first::integer AND agent_id = :agent_id
  AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
  AND visibility <> 'archived' AND superseded_by IS NULL AND (expires_at IS NULL OR expires_at > :now)
ORDER BY position, first_hlc LIMIT :limit;

-- name: summary_rows
-- For each of the given sessions, its stored summaries and the turns that its extractive summary quotes.
SELECT s.id AS session_id, m.* FROM sessions s
CROSS JOIN LATERAL (
    SELECT * FROM live_rows
    WHERE sequence = s.key AND user_key(user_id) = user_key(s.user_id) AND position IS NULL
      AND source_type = 'session-summary'
    UNION ALL
    SELECT * FROM live_rows
    WHERE sequence = s.key AND user_key(user_id) = user_key(s.user_id) AND position = ANY (s.extract)
) m
WHERE s.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND m.agent_id = s.agent_id
  AND m.project_id IS NOT DISTINCT FROM s.project_id
  AND m.visibility <> 'archived' AND m.superseded_by IS NULL AND (m.expires_at IS NULL OR m.expires_at > :now)
ORDER BY m.position, m.updated_at;

-- name: mentioned
-- The entities that the turns mention most often.
SELECT n.entity_id::bytea FROM memories m JOIN memory_entity_mentions n ON n.memory_id = m.id
WHERE sequence = :key AND m.agent_id = :agent_id AND m.deleted_at IS NULL
  AND m.project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
GROUP BY n.entity_id ORDER BY count(*) DESC, max(m.position) DESC, n.entity_id LIMIT :limit;

-- name: delete
-- Delete sessions with the record of their contexts, except under a legal hold.
DELETE FROM sessions s WHERE id = ANY (:ids::bytea[]) AND NOT session_is_held(s.agent_id, s.project_id, s.user_id, s.key);

-- name: is_held
-- Whether a legal hold covers a session or one of its memories.
SELECT session_is_held(:agent_id, :project_id, :user_id, :key);

-- name: delete_of_agent
-- Delete the sessions of an agent.
DELETE FROM sessions WHERE agent_id = :agent_id;

-- name: empty_of_agent
-- The sessions of an agent of which no memory is left, except under a legal hold.
SELECT id FROM sessions s
WHERE agent_id = :agent_id AND NOT session_is_held(s.agent_id, s.project_id, s.user_id, s.key)
  AND NOT EXISTS (SELECT FROM memories m WHERE m.sequence = s.key AND m.agent_id = s.agent_id
                  AND user_key(m.user_id) = user_key(s.user_id))
ORDER BY id FOR UPDATE;

-- name: lock_empty
-- Ended sessions of which no memory is left, except under a legal hold. OFFSET keeps the planner from reading all memories.
SELECT id, next_position FROM sessions s
WHERE ended_at < :before
  AND CASE WHEN EXISTS (SELECT FROM memories m WHERE m.sequence = s.key AND m.agent_id IS NOT DISTINCT FROM s.agent_id
                        AND user_key(m.user_id) = user_key(s.user_id) OFFSET 0) THEN false
           ELSE NOT session_is_held(s.agent_id, s.project_id, s.user_id, s.key) END
LIMIT :limit FOR UPDATE SKIP LOCKED;

-- name: insert_context
-- Record a context, unless its session is gone, with those of its memories that this node still stores.
WITH context AS (
    INSERT INTO session_contexts (session_id, position, tokens, max_tokens, items, created_at)
    SELECT id, :position, :tokens, :max_tokens, :items, :created_at FROM sessions
    WHERE id = :session_id FOR KEY SHARE
    RETURNING id
), stored AS (
    SELECT id FROM memories WHERE id = ANY ((SELECT :ids::bytea[])::bytea[]) FOR KEY SHARE SKIP LOCKED
)
INSERT INTO session_memories (context_id, rank, memory_id, section, matched)
SELECT c.id, u.rank, u.memory_id, u.section, u.matched
FROM context c, unnest(:ids::bytea[], :sections::text[], :matched::boolean[])
                WITH ORDINALITY AS u (memory_id, section, matched, rank)
WHERE u.memory_id IN (SELECT id FROM stored)
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = u.memory_id AND t.memory_id <= u.memory_id);

-- name: contexts
-- The last contexts of a session in a range of positions, each with its memories in order.
SELECT c.session_id, c.position, c.tokens, c.max_tokens, c.items, c.created_at, u.ids, u.sections, u.matched
FROM session_contexts c CROSS JOIN LATERAL (
    SELECT coalesce(array_agg(memory_id::bytea ORDER BY rank), '{}') AS ids,
           coalesce(array_agg(section ORDER BY rank), '{}') AS sections,
           coalesce(array_agg(matched ORDER BY rank), '{}') AS matched
    FROM session_memories WHERE context_id = c.id
) u
WHERE c.session_id = :id AND c.position BETWEEN :first::integer AND :last::integer
ORDER BY c.id DESC LIMIT :limit;

-- name: uses
-- For each memory in the contexts of a session: whether one contained it, and how many prompts matched it.
SELECT u.memory_id::bytea, bool_or(u.section IS NOT NULL) AS was_injected, count(*) FILTER (WHERE u.matched) AS hits
FROM session_contexts c JOIN session_memories u ON u.context_id = c.id
WHERE c.session_id = :id AND c.created_at > :since GROUP BY u.memory_id;

-- name: delete_contexts
-- Delete the records of old contexts, except under a legal hold.
DELETE FROM session_contexts WHERE id IN (
    SELECT c.id FROM session_contexts c JOIN sessions s ON s.id = c.session_id
    WHERE c.created_at < :before AND NOT session_is_held(s.agent_id, s.project_id, s.user_id, s.key)
    LIMIT :limit FOR UPDATE OF c SKIP LOCKED
);

-- name: plan_sessions
-- Erasure: the sessions of a scope.
SELECT encode(id, 'hex') AS rid, 'remove' AS plan FROM sessions WHERE agent_id = :agent OR project_id = :project;

-- name: remove_sessions
-- Erasure: delete sessions.
DELETE FROM sessions WHERE id = ANY (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r);

-- name: plan_contexts
-- Erasure: the contexts of the sessions of a scope.
SELECT c.id::text AS rid, 'remove' AS plan FROM sessions s JOIN session_contexts c ON c.session_id = s.id
WHERE s.agent_id = :agent OR s.project_id = :project;

-- name: remove_contexts
-- Erasure: delete contexts.
DELETE FROM session_contexts WHERE id = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r);

-- name: plan_uses
-- Erasure: the entries of the contexts of a scope, and those of planned memories in any context.
SELECT u.context_id || ':' || u.rank AS rid, 'remove' AS plan
FROM sessions s JOIN session_contexts c ON c.session_id = s.id JOIN session_memories u ON u.context_id = c.id
WHERE s.agent_id = :agent OR s.project_id = :project
UNION
SELECT context_id || ':' || rank, 'remove'
FROM planned_memories JOIN session_memories USING (memory_id) WHERE erasure_id = :erasure_id;

-- name: remove_uses
-- Erasure: delete entries of contexts.
DELETE FROM session_memories u USING unnest(:rids::text[]) AS r
WHERE u.context_id = split_part(r, ':', 1)::bigint AND u.rank = split_part(r, ':', 2)::integer;
