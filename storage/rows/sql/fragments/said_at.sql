-- When the claim or text `m` was said.
coalesce((SELECT quoted.created_at FROM derived_memories origin JOIN memories quoted ON quoted.id = origin.source_id
          WHERE origin.memory_id = m.id AND origin.is_quoted LIMIT 1), m.created_at)
