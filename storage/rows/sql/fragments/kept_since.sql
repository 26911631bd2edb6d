-- The time from which the TTL of the memory `m` counts, as the index `memories_cohort` has it.
kept_since(m.source_type, m.scope_label, m.created_at, m.restated_at, m.updated_at)
