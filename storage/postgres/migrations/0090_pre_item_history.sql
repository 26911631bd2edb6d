-- The history has no values of items. Those under a legal hold must not be destroyed; no operation returns them.
UPDATE memory_history h SET old_content = NULL, new_content = NULL
FROM memories m
WHERE m.id = h.memory_id AND m.source_type = 'store-item'
  AND (h.old_content IS NOT NULL OR h.new_content IS NOT NULL)
  AND NOT is_held(m.id, m.agent_id, m.project_id);
