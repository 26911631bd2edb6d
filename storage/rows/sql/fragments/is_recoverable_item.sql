-- Whether the row `m` is an item of this agent and user that a rule has deleted, and that the agent may delete too.
(m.source_type = 'store-item' AND m.deleted_cause = 'rule' AND m.restricted_at IS NULL
 AND m.agent_id = :agent_id AND user_key(m.user_id) = user_key(:user_id) AND m.project_id IS NOT DISTINCT FROM :project_id
 AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id))
