-- Whether the memory `m` matches all filters. `m` is a row of `memories` or of `live_rows`.
--
-- `storage.filters.arguments` gives one parameter for each field of `Filters`. An unused filter is
-- NULL, so a custom plan drops its condition and can use the indexes of the others.
(
    (:filter_agents::bytea[] IS NULL OR m.agent_id = ANY (:filter_agents))
    AND (:filter_projects::bytea[] IS NULL OR m.project_id = ANY (:filter_projects))
    AND (:filter_kinds::text[] IS NULL OR m.kind = ANY (:filter_kinds))
    AND (:filter_types::text[] IS NULL OR m.type = ANY (:filter_types))
    AND {looked_up}
    AND (:filter_who::text[] IS NULL OR m.who = ANY (:filter_who))
    AND (:filter_not_tags::text[] IS NULL OR NOT m.tags && :filter_not_tags)
    AND (:filter_not_types::text[] IS NULL OR m.type <> ALL (:filter_not_types))
    AND (:filter_not_who::text[] IS NULL OR m.who IS NULL OR m.who <> ALL (:filter_not_who))
    AND (:filter_not_agents::bytea[] IS NULL OR m.agent_id <> ALL (:filter_not_agents))
    AND (:filter_since::timestamptz IS NULL OR m.created_at >= :filter_since)
    AND (:filter_until::timestamptz IS NULL OR m.created_at < :filter_until)
    AND (:filter_importance_min::real IS NULL OR m.importance >= :filter_importance_min)
    AND (:filter_pinned::boolean IS NULL OR m.pinned = :filter_pinned)
    AND (:filter_visibility::text IS NULL OR m.visibility = :filter_visibility)
    AND (:filter_source_type::text IS NULL OR m.source_type = :filter_source_type)
    AND (:filter_source_id::text IS NULL OR m.source_id = :filter_source_id)
    AND (:filter_sequence::text IS NULL OR m.sequence = :filter_sequence)
    AND in_repository(m.metadata, m.source_type, m.project_id, m.visibility, :filter_repository, :filter_unassigned)
    AND true_at(greatest(m.created_at, m.held_from), m.superseded_at, :filter_as_of)
)
