-- Whether the row `m` is an item of the agent and user, as the indexes of items have it.
m.agent_id = :agent_id AND user_key(m.user_id) = user_key(:user_id) AND m.source_type = 'store-item' AND m.deleted_at IS NULL
