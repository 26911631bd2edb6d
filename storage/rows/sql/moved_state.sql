-- What moves with an agent besides its memories. Each page begins after the `place` of the last row before it.

-- name: sessions
-- A page of an agent's sessions.
SELECT id::bytea AS place, project_id, user_id, key, harness, started_at, active_at, ended_at, next_position,
       summarised_to, extract, gets_only_new
FROM sessions WHERE agent_id = :agent_id AND id > coalesce(:after::bytea, '') ORDER BY id LIMIT :limit;

-- name: put_session
-- Store a session as its old home had it.
INSERT INTO sessions (id, agent_id, project_id, user_id, key, harness, started_at, active_at, ended_at, next_position,
                      summarised_to, extract, gets_only_new)
VALUES (uuid_send(gen_random_uuid()), :agent_id, :project_id, :user_id, :key, :harness, :started_at, :active_at,
        :ended_at, :next_position, :summarised_to, :extract, :gets_only_new)
ON CONFLICT (agent_id, key, user_id, project_id) DO UPDATE
SET harness = excluded.harness, started_at = excluded.started_at, active_at = excluded.active_at,
    ended_at = excluded.ended_at, next_position = excluded.next_position, summarised_to = excluded.summarised_to,
    extract = excluded.extract, gets_only_new = excluded.gets_only_new;

-- name: has_turns
-- Whether a session has a live turn here.
SELECT EXISTS (SELECT FROM live_rows m
               WHERE m.sequence = :key AND user_key(m.user_id) = user_key(:user_id) AND m.agent_id = :agent_id);

-- name: sessions_from_turns
-- Give an agent that has turns but no sessions one for each sequence of them.
INSERT INTO sessions (id, agent_id, project_id, user_id, key, started_at, active_at, next_position)
SELECT uuid_send(gen_random_uuid()), agent_id, project_id, user_id, sequence, min(created_at), max(created_at),
       max(position) + 1
FROM live_rows
WHERE agent_id = :agent_id AND source_type = 'turn' AND sequence IS NOT NULL AND position IS NOT NULL
  AND coalesce(source_id, '') NOT LIKE 'abandoned:%' AND NOT EXISTS (SELECT FROM sessions WHERE agent_id = :agent_id)
GROUP BY agent_id, project_id, user_id, sequence
ON CONFLICT DO NOTHING;

-- name: texts
-- A page of the marks of an agent's forgotten texts.
SELECT id AS place, project_id, user_id, write_mark, key_mark, session_mark, turn_mark, position, said_at, stamp,
       expires_at
FROM forgotten_texts WHERE agent_id = :agent_id AND id > coalesce(:after::bigint, 0) ORDER BY id LIMIT :limit;

-- name: put_text
-- Store the marks of a forgotten text, unless they are here.
INSERT INTO forgotten_texts (agent_id, project_id, user_id, write_mark, key_mark, session_mark, turn_mark, position,
                             said_at, stamp, expires_at)
SELECT :agent_id, :project_id, :user_id, :write_mark::bytea, :key_mark, :session_mark, :turn_mark, :position,
       :said_at, :stamp::bigint, :expires_at
WHERE NOT EXISTS (SELECT FROM forgotten_texts WHERE write_mark = :write_mark::bytea AND stamp = :stamp::bigint);

-- name: drop_texts
-- Delete the marks of the forgotten texts of an agent that has left.
DELETE FROM forgotten_texts WHERE agent_id = :agent_id;

-- name: imports
-- A page of the marks that keep an agent's forgotten texts out of imports.
SELECT id AS place, project_id, user_id, memory_id, marks, created_at FROM memory_history
WHERE agent_id = :agent_id AND marks IS NOT NULL AND id > coalesce(:after::bigint, 0) ORDER BY id LIMIT :limit;

-- name: put_import
-- Store such marks with an event of the deletion, unless they are here.
INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, changed_by, created_at, marks)
SELECT :memory_id::bytea, :agent_id, :project_id, :user_id, 'deleted', 'move', :created_at, :marks::bytea[]
WHERE NOT EXISTS (SELECT FROM memory_history WHERE memory_id = :memory_id::bytea AND marks IS NOT NULL);

-- name: erased_imports
-- A page of the marks that keep an agent's erased texts and removed ids out of imports.
SELECT DISTINCT ON (id_mark) id_mark AS place, id_mark, agent_mark, owner_mark, wrapped_key, marks FROM erased_imports
WHERE agent_mark = :agent_mark AND id_mark > coalesce(:after::bytea, '') ORDER BY id_mark LIMIT :limit;

-- name: forgotten_ids
-- A page of the ids that an agent's memories had when they were removed for good.
(SELECT memory_id::bytea FROM tombstones t
 WHERE agent_handle = :handle AND memory_id > :after::bytea
   AND NOT EXISTS (SELECT FROM memories m WHERE m.id = t.memory_id)
 ORDER BY t.memory_id LIMIT :limit)
UNION
(SELECT DISTINCT ON (h.memory_id) memory_id::bytea FROM memory_history h
 WHERE agent_id = :agent_id AND memory_id > :after::bytea AND event = 'deleted' AND changed_by NOT LIKE 'peer:%'
   AND NOT EXISTS (SELECT FROM memories m WHERE m.id = h.memory_id)
 ORDER BY h.memory_id LIMIT :limit)
ORDER BY 1 LIMIT :limit;

-- name: marks
-- A page of an agent's other marks. Those from before 0.7 name no agent, and are found only if they are given.
SELECT mark AS place, mark, max(stamp) AS stamp, max(expires_at) AS expires_at FROM removal_marks
WHERE (agent_mark = :agent_mark OR mark = ANY (:given::bytea[])) AND mark > coalesce(:after::bytea, '')
GROUP BY mark ORDER BY mark LIMIT :limit;

-- name: deletion_causes
-- Why memories were soft-deleted.
SELECT id, deleted_cause FROM memories WHERE id = ANY (:ids::bytea[]) AND deleted_cause IS NOT NULL;

-- name: complete_arrived
-- Give rows that came with their agent the cause of their deletion. For a file without causes, `updated_by` may tell it.
-- The items of a chat are put only once.
UPDATE memories SET
    deleted_cause = CASE WHEN deleted_at IS NULL THEN NULL ELSE coalesce(
        (:causes::text[])[array_position(:ids::bytea[], id::bytea)],
        CASE WHEN updated_by = 'retention policy' THEN 'rule' ELSE 'unknown' END) END,
    put_hlc = CASE WHEN is_chat_item(source_type, scope_label) THEN first_hlc END
WHERE id = ANY (:ids::bytea[]) AND (deleted_at IS NOT NULL OR is_chat_item(source_type, scope_label));
