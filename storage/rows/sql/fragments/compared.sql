-- The rows `m` of one part of a comparison. It repeats the condition of the index `memories_compared`.
m.project_id = :project_id AND (m.user_id IS NOT NULL) = :of_users
AND m.announced_at IS NOT NULL AND m.deleted_at IS NULL AND m.visibility = 'global'
