-- Whether a memory applies to work in a code repository; the twin of `in_repository` in storage/filters.py.
CREATE FUNCTION in_repository(
    metadata json, source_type text, project_id bytea, visibility text, repository text, unassigned boolean
) RETURNS boolean
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT repository IS NULL OR CASE
        WHEN json_typeof(metadata -> 'repository') IS DISTINCT FROM 'string'
            THEN unassigned OR coalesce(source_type, '') NOT IN ('turn', 'session-summary')
        ELSE metadata ->> 'repository' = repository
            OR (project_id IS NOT NULL AND visibility = 'global'
                AND coalesce(source_type, '') NOT IN ('turn', 'session-summary'))
    END
$$;
