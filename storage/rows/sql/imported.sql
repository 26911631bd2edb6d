-- Memories that came from files, found by their source ids.

-- name: by_source_ids
-- The live rows of an agent that have one of the source ids, oldest first.
SELECT m.id, m.project_id, m.user_id, m.source_id, m.source_type, m.who, m.scope_label,
       coalesce(m.source_visibility, m.visibility) AS visibility,
       m.metadata::jsonb ->> 'user_id' AS named_user
FROM memories m
WHERE m.source_id = ANY (:source_ids::text[]) AND m.agent_id = :agent_id AND m.deleted_at IS NULL
  AND coalesce(m.source_visibility, m.visibility) <> 'archived'
  AND m.source_type IS DISTINCT FROM 'store-item'
  AND EXISTS (SELECT FROM live_rows l WHERE l.id = m.id)
ORDER BY m.first_hlc;

-- name: set_source_visibility
-- Record the visibility that a memory's source now gives it.
UPDATE memories SET source_visibility = :visibility WHERE id = :id;
