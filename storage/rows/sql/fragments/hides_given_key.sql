-- Whether `o` is a restricted or archived memory with the idempotency key of `g`. Only `memories_hidden_keys` can serve it.
o.idempotency_key = g.idempotency_key AND (o.deleted_at IS NOT NULL OR o.visibility = 'archived')
AND (o.restricted_at IS NOT NULL OR o.deleted_at IS NULL)
AND (o.agent_id, o.project_id, o.user_id, o.scope_label) IS NOT DISTINCT FROM (g.agent_id, g.project_id, g.user_id, g.scope_label)
