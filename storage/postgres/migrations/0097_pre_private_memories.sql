-- A call for a user reads only those general memories that are global.
CREATE OR REPLACE FUNCTION memory_visible(m live_rows, reader bytea, policy text, reader_group bytea[], reader_projects bytea[],
                                          reader_project bytea, confined boolean, reader_user text, general boolean,
                                          all_users boolean, now timestamptz, with_superseded boolean) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT user_visible(m.user_id, reader_user, general, all_users)
       AND (reader_user IS NULL OR m.user_id IS NOT NULL OR m.visibility = 'global')
       AND (m.expires_at IS NULL OR m.expires_at > now)
       AND (with_superseded OR m.superseded_by IS NULL)
       AND m.visibility <> 'archived'
       AND (m.agent_id = reader
            OR (m.visibility = 'global' AND (policy = 'shared'
                OR (policy = 'group' AND m.agent_id = ANY (reader_group)))))
       AND (m.project_id IS NULL OR m.project_id = ANY (reader_projects))
       AND ((m.agent_id = reader AND NOT confined) OR m.project_id IS NOT DISTINCT FROM reader_project)
$$;

-- The ids of the texts that name an entity, or state something about it; NULL for a link without a source.
CREATE FUNCTION texts_about(entity bytea) RETURNS SETOF bytea
    LANGUAGE sql STABLE
    AS $$
    SELECT n.memory_id::bytea FROM memory_entity_mentions n WHERE n.entity_id = entity
    UNION ALL
    SELECT c.id FROM entity_aspects p JOIN entity_attributes c ON c.aspect_id = p.id WHERE p.entity_id = entity
    UNION ALL
    SELECT d.memory_id FROM entity_dependencies d WHERE d.source_entity_id = entity
    UNION ALL
    SELECT d.memory_id FROM entity_dependencies d WHERE d.target_entity_id = entity
    UNION ALL
    SELECT a.id FROM epistemic_assertions a WHERE a.entity_id = entity
$$;

-- The text that gave an entity its description, or else its name, and the text that gave an alias. The log of
-- operations knows them too, but retention empties it.
ALTER TABLE entities ADD COLUMN source_id bytea;
ALTER TABLE entity_aliases ADD COLUMN source_id bytea;

CREATE TEMPORARY VIEW operation_sources AS
SELECT p.id, p.operation, p.payload, p.result, p.updated_at, (
    SELECT s.id::bytea FROM memories s
    WHERE s.id = ANY (p.memory_ids) AND encode(s.id, 'hex') = replace(p.source_id, '-', '')) AS source_id
FROM ontology_proposals p WHERE p.status = 'applied';

UPDATE entities e SET source_id = (
    SELECT source_id FROM (
        (SELECT source_id, 1 AS choice FROM operation_sources
         WHERE result_ids(result) && ARRAY[encode(e.id, 'hex')::uuid] AND operation = 'create_entity'
           AND payload->>'description' IS NOT NULL
         ORDER BY updated_at DESC LIMIT 1)
        UNION ALL
        SELECT source_id, 2 FROM operation_sources WHERE id = e.proposal_id AND e.updated_at = e.created_at
        UNION ALL
        (SELECT source_id, 3 FROM operation_sources
         WHERE result_ids(result) && ARRAY[encode(e.id, 'hex')::uuid] AND operation <> ALL ('{pin_entity,unpin_entity}')
         ORDER BY updated_at LIMIT 1)
        UNION ALL  -- without a trace in the log, any private text about it may be its source
        (SELECT m.id, 4 FROM texts_about(e.id) t JOIN memories m ON m.id = t WHERE m.visibility <> 'global' LIMIT 1)
    ) candidates ORDER BY choice LIMIT 1);

UPDATE entity_aliases a SET source_id = coalesce(
    (SELECT source_id FROM operation_sources WHERE id = a.proposal_id),
    (SELECT merged.source_id FROM entities merged
     WHERE merged.graph_id = a.graph_id AND merged.canonical_name = a.canonical_alias AND merged.archived_at IS NOT NULL
     ORDER BY merged.archived_at DESC LIMIT 1));

DROP VIEW operation_sources;

-- What users and colleagues see of a graph that is not theirs: nothing that comes from private texts alone.
-- The functions are not inlined, so that a query of the graph's owner neither plans nor runs them.

-- True for NULL, which is the source of what was stated without a text.
CREATE FUNCTION is_global_text(text_id bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN text_id IS NULL OR EXISTS (SELECT FROM memories m WHERE m.id = text_id AND m.visibility = 'global');
END $$;

-- An aspect is as visible as the most visible of its claims. One without claims comes from no text.
CREATE FUNCTION is_global_aspect(aspect bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = aspect AND is_global_text(c.id))
        OR NOT EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = aspect);
END $$;

-- An entity is as visible as its source, or as the most visible of the texts about it.
CREATE FUNCTION is_global_entity(entity bytea, source bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN is_global_text(source) OR EXISTS (SELECT FROM texts_about(entity) t WHERE is_global_text(t));
END $$;
