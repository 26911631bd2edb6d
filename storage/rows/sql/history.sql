-- name: insert_event
-- Append an event of a memory.
INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, old_content, new_content,
                            changed_by, reason, metadata, created_at)
VALUES (:memory_id, :agent_id, :project_id, :user_id, :event, :old_content, :new_content,
        :changed_by, :reason, :metadata::jsonb, :created_at);

-- name: insert_deletions
-- Append a `deleted` event with the present text for each of these memories.
INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, old_content, changed_by, reason, created_at)
SELECT id, agent_id, project_id, user_id, 'deleted', {history_text}, :changed_by, :reason, :created_at
FROM memories WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: of_memory
-- Events of a memory after a (time, number within that time) cursor, oldest first; none for a
-- restricted memory. Ids are not returned, since they would reveal the event counts of all agents.
-- A legal hold keeps the texts of a memory with a tombstone, and the values that release 0.7 recorded for an item;
-- they are not returned. Nor is the arrival of a memory that brought its history along.
SELECT memory_id, agent_id, project_id, user_id, event,
       CASE WHEN cause IS NULL AND NOT is_item THEN old_content END AS old_content,
       CASE WHEN cause IS NULL AND NOT is_item THEN new_content END AS new_content, changed_by,
       CASE WHEN cause IS DISTINCT FROM 'erase' THEN reason END AS reason,
       metadata::text AS metadata, created_at, number
FROM (SELECT *, row_number() OVER (PARTITION BY created_at ORDER BY id) AS number
      FROM memory_history
      WHERE memory_id = :memory_id AND NOT metadata ? 'arrived' AND NOT is_restricted(ARRAY[:memory_id::bytea])) e,
     (SELECT min(cause) AS cause FROM tombstones WHERE memory_id = :memory_id) t,
     (SELECT EXISTS (SELECT FROM memories WHERE id = :memory_id AND source_type = 'store-item') AS is_item) i
WHERE (created_at, number) > (:time::timestamptz, :number::bigint)
ORDER BY created_at, number LIMIT :limit OFFSET :offset;

-- name: deleted
-- Those of the given memories whose last event is a deletion.
SELECT DISTINCT e.memory_id, e.agent_id, e.project_id FROM memory_history e
WHERE e.memory_id = ANY (:ids::bytea[]) AND e.event = 'deleted'
  AND NOT EXISTS (SELECT FROM memory_history l WHERE l.memory_id = e.memory_id AND l.id > e.id);
