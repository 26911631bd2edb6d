-- Moves and edits of memories, as their history has them. Some statements run on a restored database
-- that is not migrated yet.

-- name: earlier_edits
-- The time of each memory's last edit that removed text.
SELECT memory_id AS id, floor(extract(epoch FROM max(created_at)) * 1000)::bigint AS at_ms FROM memory_history
WHERE event = 'updated' AND strpos(new_content, old_content) = 0 GROUP BY memory_id;

-- name: earlier_moves
-- The memories that were moved into each project, and when the last one was.
SELECT m.project_id, m.project_epoch AS epoch, array_agg(m.id::bytea) AS ids, max(h.created_at) AS at
FROM memory_history h JOIN memories m ON m.id = h.memory_id
WHERE h.metadata @> '{"changed": ["project"]}' AND m.project_id IS NOT NULL GROUP BY 1, 2;

-- name: outdated
-- Memories with an edit that the database has lost, and no later one.
SELECT DISTINCT m.id FROM memory_history h JOIN memories m ON m.id = h.memory_id
WHERE h.metadata @> '{"lost_edit": "open"}' AND m.deleted_at IS NULL
  AND NOT (m.updated_by IS NOT DISTINCT FROM 'peer' AND m.updated_at > h.created_at)
  AND NOT EXISTS (SELECT FROM memory_history l WHERE l.memory_id = h.memory_id AND l.id > h.id
                  AND l.metadata -> 'changed' ?| ARRAY['content', 'metadata', 'tags'])
ORDER BY m.id;

-- name: accept_outdated
-- Close the marks of lost edits.
UPDATE memory_history SET metadata = '{"lost_edit": "accepted"}' WHERE metadata @> '{"lost_edit": "open"}';
