-- The cohort of the memory `m`, as the index `memories_cohort` has it.
cohort_of(m.agent_id, m.project_id, m.type, m.source_type, m.tags, m.pinned, is_chat_item(m.source_type, m.scope_label))
