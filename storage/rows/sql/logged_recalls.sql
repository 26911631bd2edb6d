-- The log of agents' search queries (recalls), with the ids of their hits.

-- name: insert_recall
-- Log a recall, unless one of its hits was forgotten meanwhile.
INSERT INTO recall_log (question_id, agent_id, project_id, query, memory_ids, scores, duration_ms, created_at,
                        user_id)
SELECT uuid_send(gen_random_uuid()), :agent_id, :project_id, :question, :memory_ids::bytea[], :scores, :duration_ms,
       :created_at::timestamptz, :user_id::text
WHERE NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = ANY (:memory_ids::bytea[]));

-- name: page_of_recalls
-- Logged recalls, newest first.
SELECT id, agent_id, project_id, query, memory_ids, scores, duration_ms, created_at, user_id FROM recall_log
WHERE user_visible(user_id, :user_id::text, :user_id::text IS NULL, :all_users)
  AND (:agent_id::bytea IS NULL OR agent_id = :agent_id::bytea)
  AND (NOT :without_hits::boolean OR memory_ids = '{}')
  AND (:since::timestamptz IS NULL OR created_at >= :since::timestamptz)
ORDER BY id DESC LIMIT :limit OFFSET :offset;

-- name: owners
-- The agent and project of each of the given logged questions.
SELECT question_id, agent_id, project_id FROM recall_log WHERE question_id = ANY (:ids::bytea[]);

-- name: delete_recalls
-- Delete up to `limit` recalls that are older than `before` or than the newest `most`.
DELETE FROM recall_log WHERE id IN (
    SELECT id FROM recall_log
    WHERE created_at < :before OR id <= (SELECT max(id) FROM recall_log) - :most
    ORDER BY id LIMIT :limit FOR UPDATE SKIP LOCKED
);
