-- Whether `m` is shared in a project, or among the agents without one. Each branch can use `memories_project`.
(m.visibility = 'global' AND m.kind = 'cell' AND m.superseded_by IS NULL AND (m.expires_at IS NULL OR m.expires_at > :now)
 AND {is_searched}
 AND ((m.project_id = :project_id::bytea AND m.announced_at IS NOT NULL)
      OR (:project_id::bytea IS NULL AND m.project_id IS NULL)))
