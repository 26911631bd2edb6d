-- The restricted or archived memories with the idempotency key of `g`, and the restricted ones that a write with that
-- key has found. Only `memories_hidden_keys` and `memory_history_keys` can serve this.
SELECT o.id FROM memories o
WHERE o.idempotency_key = g.idempotency_key AND (o.deleted_at IS NOT NULL OR o.visibility = 'archived')
  AND (o.restricted_at IS NOT NULL OR o.deleted_at IS NULL)
  AND (o.agent_id, o.project_id, o.user_id, o.scope_label) IS NOT DISTINCT FROM (g.agent_id, g.project_id, g.user_id, g.scope_label)
UNION ALL
SELECT o.id FROM memory_history h, LATERAL (SELECT * FROM memories WHERE id = h.memory_id OFFSET 0) o
WHERE h.metadata ->> 'idempotencyKey' = g.idempotency_key AND user_key(h.user_id) = user_key(g.user_id)
  AND o.restricted_at IS NOT NULL AND o.deleted_at IS NOT NULL
  AND (o.agent_id, o.project_id, o.user_id, o.scope_label) IS NOT DISTINCT FROM (g.agent_id, g.project_id, g.user_id, g.scope_label)
