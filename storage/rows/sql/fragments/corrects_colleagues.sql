-- Whether the correction `c` is in force for colleagues: `memory_shared`, also without a project.
(c.visibility = 'global' AND (c.expires_at IS NULL OR c.expires_at > :now))
