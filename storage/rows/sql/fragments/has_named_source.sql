-- Whether a rule names the source id of the memory `m`. The second condition is that of the index `memories_source`.
(m.source_id = ANY (:named_sources::text[]) AND coalesce(m.source_visibility, m.visibility) <> 'archived')
