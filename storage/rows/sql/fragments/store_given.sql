-- Inserts the memories of `given` with their vectors, events and diffs; `added` has the ids of the new rows.
added AS (
    INSERT INTO memories (
        id, kind, agent_id, project_id, scope_label, content, normalized_content, content_hash,
        hash_version, type, tags, who, importance, pinned, visibility, source_type, source_id,
        idempotency_key, expires_at, announced_at, created_at, updated_at, updated_by, origin_node,
        agent_epoch, project_epoch, hlc, first_hlc, words, indexed_chars, request_digest,
        original, metadata, sequence, position, source_digest, dated, superseded_by, superseded_at, user_id,
        corrects, held_from, stated_in, stated_as, standing
    )
    SELECT id, kind, agent_id, project_id, scope_label, content, normalized_content, content_hash,
           hash_version, type, tags, who, importance, pinned, visibility, source_type, source_id,
           idempotency_key, expires_at, announced_at, created_at, updated_at, updated_by, origin_node,
           agent_epoch, project_epoch, hlc, hlc, words::tsvector, indexed_chars, request_digest,
           original, metadata, sequence, position, source_digest, dated, superseded_by, superseded_at, user_id,
           corrects, held_from, stated_in, stated_as, (:weights::smallint[])[array_position(:standing::bytea[], g.id::bytea)]
    FROM given g
    WHERE (g.idempotency_key IS NULL OR NOT EXISTS ({hidden_with_given_key}))
      AND (:as_variants::boolean OR g.source_id IS NOT NULL OR NOT EXISTS (
        -- IS NOT DISTINCT FROM keeps the planner from choosing the index of agents.
        SELECT FROM memories m
        WHERE m.content_hash = g.content_hash AND coalesce(m.scope_label, '') = coalesce(g.scope_label, '')
          AND user_key(m.user_id) = user_key(g.user_id)
          AND m.kind = 'cell' AND m.source_id IS NULL AND m.deleted_at IS NULL AND m.visibility <> 'archived'
          AND (m.dated OR m.superseded_by IS NULL)
          AND m.agent_id IS NOT DISTINCT FROM g.agent_id AND m.who IS NOT DISTINCT FROM g.who
          AND m.dated = g.dated AND (NOT m.dated OR m.created_at = g.created_at)
        OFFSET 0))
    ON CONFLICT DO NOTHING
    RETURNING id
), inserted AS MATERIALIZED (
    SELECT g.* FROM given g JOIN added a ON a.id = g.id
), vectors AS (
    INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector, cluster_id)
    SELECT id, agent_id, project_id, model, vector,
           (SELECT c.cluster_id FROM clusters c WHERE c.cluster_id = inserted.cluster_id FOR KEY SHARE)
    FROM inserted WHERE vector IS NOT NULL
), events AS (
    INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, new_content, changed_by, created_at)
    SELECT id, agent_id, project_id, user_id, 'created', {history_text}, updated_by, updated_at
    FROM inserted WHERE :with_events::boolean
), {store_diffs}
