-- The filters on the memory `m` that have an index of their own, apart from those on its owner and its place.
(:filter_tags::text[] IS NULL OR (m.tags <> '{}' AND m.tags @> :filter_tags))
AND (:filter_any_tags::text[] IS NULL OR (m.tags <> '{}' AND m.tags && :filter_any_tags))
AND (:filter_scope_label::text IS NULL OR m.scope_label = :filter_scope_label)
AND metadata_passes(m.metadata, :filter_metadata::jsonb)
