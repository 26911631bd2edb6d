-- Whether a row is a part of a chat that the adapter for the OpenAI Agents SDK keeps as items.
CREATE FUNCTION is_chat_item(source_type text, scope_label text) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN coalesce(source_type = 'store-item'
                    AND split_part(scope_label, '.', 1) IN ('openai-sessions', 'openai-session-parts'), false);

-- A hash of the labels by which retention rules select. PL/pgSQL keeps its plan for the session, whereas
-- a SQL function that cannot be inlined would be planned again for each insert.
CREATE FUNCTION cohort_of(agent bytea, project bytea, type text, source_type text, tags text[], pinned boolean,
                          is_chat_item boolean) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE COST 5
    AS $$
BEGIN
    RETURN substring(sha256(convert_to((
        ARRAY[encode(agent, 'hex'), encode(project, 'hex'), type, source_type, pinned::text, is_chat_item::text] || tags
    )::text, 'UTF8')) FOR 15);
END $$;

-- The time from which a rule's TTL counts. An item is overwritten in place, so its last change counts.
CREATE FUNCTION kept_since(source_type text, scope_label text, created_at timestamptz, restated_at timestamptz,
                           updated_at timestamptz) RETURNS timestamptz
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN source_type = 'store-item' AND NOT is_chat_item(source_type, scope_label) THEN updated_at
                ELSE coalesce(restated_at, created_at) END;

-- Memories with equal labels, oldest first. The first entry of each cohort tells whether any of it is due.
CREATE INDEX memories_cohort ON memories (
    cohort_of(agent_id, project_id, type, source_type, tags, pinned, is_chat_item(source_type, scope_label)),
    kept_since(source_type, scope_label, created_at, restated_at, updated_at)
) WHERE kind = 'cell' AND deleted_at IS NULL;
ALTER INDEX memories_cohort ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX memories_cohort ALTER COLUMN 2 SET STATISTICS 0;
