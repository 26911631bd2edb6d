-- Keyed hashes that removals leave, by which a repeated request is recognised.

-- name: memories
-- What the marks of these memories are made from. Only memories of this node's agents can be written again.
-- `digest` is that of the text as it was sent, and `digests` are those of all its versions.
SELECT a.name AS agent, m.agent_id, m.project_id, m.user_id, m.scope_label, m.source_id, m.idempotency_key,
       m.former_ids, m.deleted_at, m.sequence, coalesce(m.source_type = 'turn', false) AS is_turn,
       m.seen_count > 1 AS is_repeated, m.id,
       CASE WHEN m.source_id NOT LIKE 'abandoned:%' THEN m.position END AS position,
       CASE WHEN m.dated THEN m.created_at END AS said_at,
       EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.cause = 'erase') AS is_erased,
       substring(coalesce(m.source_digest, sha256(convert_to(coalesce(m.original, m.content), 'UTF8'))) FOR 8) AS digest,
       ARRAY(SELECT substring(sha256(convert_to(h.new_content, 'UTF8')) FOR 8) FROM memory_history h
             WHERE h.memory_id = m.id AND h.new_content IS NOT NULL) AS digests
FROM memories m JOIN agents a ON a.agent_id = m.agent_id
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND m.kind = 'cell';

-- name: keys_of_memories
-- The owners, idempotency keys and conversations of these memories, without anything about their texts.
SELECT DISTINCT a.name AS agent, m.user_id, m.idempotency_key, coalesce(m.source_type = 'turn', false) AS is_turn,
       m.sequence
FROM memories m JOIN agents a ON a.agent_id = m.agent_id
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND m.kind = 'cell';

-- name: keys_of_repeats
-- The owners and idempotency keys of the writes that only found a stored memory, by its id or by their events.
SELECT a.name AS agent, h.user_id, h.metadata ->> 'idempotencyKey' AS idempotency_key
FROM memory_history h JOIN agents a ON a.agent_id = h.agent_id
WHERE (h.memory_id = ANY ((SELECT :ids::bytea[])::bytea[]) OR h.id = ANY ((SELECT :events::bigint[])::bigint[]))
  AND h.event = 'none' AND h.metadata ? 'idempotencyKey';

-- name: ids_of_memories
-- The owners and former ids of those memories that belong to this node's agents, perhaps with the present ids.
SELECT a.name AS agent, m.user_id, CASE WHEN :with_present THEN m.former_ids || m.id::bytea ELSE m.former_ids END AS ids
FROM memories m JOIN agents a ON a.agent_id = m.agent_id
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND (:with_present OR m.former_ids IS NOT NULL);

-- name: lines_of_graphs
-- The owners of these graphs, with the ids of each one's imported lines.
SELECT a.name AS agent, g.user_id, g.line_ids AS ids FROM graphs g JOIN agents a ON a.agent_id = g.agent_id
WHERE g.graph_id = ANY (:graphs::integer[]) AND g.line_ids IS NOT NULL;

-- name: lines_of_agent
-- The ids of the imported lines of an agent's graphs.
SELECT DISTINCT unnest(line_ids) FROM graphs WHERE agent_id = :agent_id;

-- name: add_ids
-- Store the marks of ids.
INSERT INTO erased_imports (id_mark, erasure_id, agent_mark)
SELECT mark, :erasure_id, agent_mark FROM unnest(:marks::bytea[], :agent_marks::bytea[]) AS given (mark, agent_mark)
ON CONFLICT DO NOTHING;

-- name: drop_ids
-- Delete marks of ids.
DELETE FROM erased_imports WHERE id_mark = ANY (:marks::bytea[]);

-- name: marked_ids
-- Those of the marks of ids that are stored.
SELECT id_mark FROM erased_imports WHERE id_mark = ANY (:marks::bytea[]);

-- name: agent_names
-- The names of those agents that this node hosts.
SELECT agent_id, name FROM agents WHERE agent_id = ANY (:ids::bytea[]);

-- name: graph_agents
-- Those agents that this node hosts, as the owners of marks that hold for all their users.
SELECT agent_id, name AS agent, NULL::text AS user_id FROM agents WHERE agent_id = ANY (:ids::bytea[]);

-- name: sessions
-- The owners and keys of these sessions.
SELECT a.name AS agent, s.user_id, s.key FROM sessions s JOIN agents a ON a.agent_id = s.agent_id
WHERE s.id = ANY (:ids::bytea[]);

-- name: add_texts
-- Store the marks of forgotten texts.
INSERT INTO forgotten_texts (agent_id, project_id, user_id, write_mark, key_mark, session_mark, turn_mark, position,
                             said_at, stamp, expires_at)
VALUES (:agent_id, :project_id, :user_id, :write_mark, :key_mark, :session_mark, :turn_mark, :position,
        :said_at, :stamp, :expires_at);

-- name: add
-- Store marks, or renew them. The order keeps two removals from deadlocking.
INSERT INTO removal_marks AS r (mark, erasure_id, stamp, expires_at, agent_mark)
SELECT mark, :erasure_id, :stamp, expires_at, agent_mark
FROM unnest(:marks::bytea[], :expiries::timestamptz[], :agent_marks::bytea[]) AS given (mark, expires_at, agent_mark)
ORDER BY mark
ON CONFLICT (mark, erasure_id) DO UPDATE
SET stamp = greatest(r.stamp, excluded.stamp), expires_at = greatest(r.expires_at, excluded.expires_at),
    agent_mark = coalesce(excluded.agent_mark, r.agent_mark);

-- name: drop_texts_of_sessions
-- Delete the marks of the texts of these sessions.
DELETE FROM forgotten_texts WHERE session_mark = ANY (:marks::bytea[]);

-- name: removed_since
-- The stamp of the newest removal that a write has not seen.
SELECT removed_since(:marks::bytea[], :seen::bigint[]);

-- name: repeated_keys
-- The indexes of the writes whose idempotency key is that of a removed memory. If the text of that memory can
-- still be recognised, a write with another text may use the key.
SELECT given.number - 1 FROM unnest(:keys::bytea[], :writes::bytea[]) WITH ORDINALITY AS given (key, write, number)
WHERE EXISTS (SELECT FROM removal_marks r WHERE r.mark = given.key AND r.expires_at > :now)
  AND (SELECT coalesce(bool_or(f.write_mark = given.write), true) FROM forgotten_texts f WHERE f.key_mark = given.key);

-- name: of_session
-- When a session last lost turns without a trace, and whether it has forgotten ones.
SELECT (SELECT max(stamp) FROM removal_marks WHERE mark = :mark) AS erased_stamp,
       EXISTS (SELECT FROM forgotten_texts WHERE session_mark = :mark AND turn_mark IS NOT NULL) AS has_forgotten;

-- name: forgotten_turns
-- A session's forgotten turns outside a range of positions, and all that have one of the given marks.
-- A position counts only in its project, since an agent that changes projects begins its sessions anew.
SELECT turn_mark, CASE WHEN project_id IS NOT DISTINCT FROM :project_id::bytea THEN position END AS position, said_at, stamp
FROM forgotten_texts
WHERE session_mark = :mark AND turn_mark IS NOT NULL
  AND (position < :unread_from::bigint OR position >= :unread_to::bigint OR turn_mark IN (SELECT unnest(:marks::bytea[])))
ORDER BY id;

-- name: free_positions
-- Let other turns take the positions of forgotten ones.
UPDATE forgotten_texts SET position = NULL WHERE session_mark = :mark AND position >= :position::integer;

-- name: of_erasure
-- The number of an erasure's marks, and when the last one expires.
SELECT count(*), max(expires_at) FROM removal_marks WHERE erasure_id = :erasure_id;

-- name: drop_expired_texts
-- Delete expired marks of texts.
DELETE FROM forgotten_texts WHERE id IN (SELECT id FROM forgotten_texts WHERE expires_at < :before LIMIT :limit);

-- name: drop_expired
-- Delete the other expired marks.
DELETE FROM removal_marks WHERE expires_at < :before AND (mark, erasure_id) IN (
    SELECT mark, erasure_id FROM removal_marks WHERE expires_at < :before LIMIT :limit
);

-- name: plan_texts
-- Erasure: the marks of the forgotten texts of a scope.
SELECT id::text AS rid, 'remove' AS plan FROM forgotten_texts WHERE agent_id = :agent OR project_id = :project;

-- name: plan_texts_of_user
-- Erasure: those of a user.
SELECT id::text AS rid, 'remove' AS plan FROM forgotten_texts
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id);

-- name: remove_texts
-- Erasure: delete marks of texts.
DELETE FROM forgotten_texts WHERE id = ANY (SELECT r::bigint FROM unnest(:rids::text[]) AS r);
