-- The position after a session's last turn, even one that is deleted or that `remember` stored.
greatest(0, (
    SELECT next_position FROM sessions
    WHERE agent_id = :agent_id AND key = :key
      AND (user_id = :user_id::text OR (user_id IS NULL AND :user_id::text IS NULL))
      AND project_id IS NOT DISTINCT FROM :project_id::bytea
), (
    SELECT position::bigint + 1 FROM memories m
    WHERE sequence = :key AND position IS NOT NULL AND agent_id = :agent_id
      AND project_id IS NOT DISTINCT FROM :project_id::bytea AND user_key(m.user_id) = user_key(:user_id)
      AND (coalesce(source_id, '') NOT LIKE 'abandoned:%' OR (superseded_by IS NULL AND deleted_at IS NULL))
    ORDER BY position DESC LIMIT 1
))
