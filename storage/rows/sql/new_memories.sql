-- A diff is one signed version of a memory. A scope is an agent or a project; its epoch is a
-- generation that an erasure ends.

-- name: insert_memories
-- Insert memories with their vectors, first events and diffs. Inserts nothing when a scope is not
-- in its expected epoch; skips memories that conflict with a live text, source id or idempotency
-- key. Without `as_variants` it also skips a text that is stored with other metadata, which the
-- caller may want to merge. Arrays come from sub-selects, so that their length is unknown to the planner: it keeps one
-- generic plan instead of planning again for each length, which costs more than the insert of a
-- row. While `is_importing`, words enter their GIN index 2,500 rows at a time, which saves a quarter
-- of the server's time and WAL. `standing` has the ids of the memories with standing statements, and
-- `weights` their weights. It fails if a removal has left one of `marks` since its time in `seen`.
WITH open_scopes AS MATERIALIZED (
    SELECT s.scope_id FROM scopes s
    JOIN unnest((SELECT :kinds::text[]), (SELECT :handles::bytea[]), (SELECT :epochs::integer[]))
        AS e (kind, handle, epoch)
        ON s.kind = e.kind AND s.handle = e.handle AND s.open_epoch = e.epoch AND s.moved_to IS NULL
    ORDER BY s.scope_id
    FOR SHARE OF s
), given AS MATERIALIZED (
    SELECT b.* FROM unnest((SELECT :memories::new_memory[])) AS b
    WHERE (SELECT count(*) FROM open_scopes) = cardinality(:handles::bytea[])
      AND (SELECT CASE WHEN :is_importing::boolean
                       THEN set_config('gin_pending_list_limit', '1MB', true) IS NOT NULL ELSE true END)
      -- Twenty turns of a chat fill the usual pending list of the index of words, and emptying it
      -- that often is a third of their cost. A small table keeps the short list, since the planner
      -- would rather read all its rows than a long one.
      AND (b.sequence IS NULL OR (
          SELECT CASE WHEN NOT :is_importing::boolean AND (SELECT relpages FROM pg_class WHERE oid = 'memories'::regclass) > 512
                      THEN set_config('gin_pending_list_limit', '256kB', true) IS NOT NULL ELSE true END))
      AND (b.user_id IS NULL OR NOT EXISTS (  -- as `user_scopes.check_writable`
          SELECT FROM scopes u WHERE u.user_digest = user_digest(b.user_id) AND u.owner_id IN (b.agent_id, b.project_id)
            AND (u.open_epoch IS NULL OR u.restricted) OFFSET 0))
), added AS (
    INSERT INTO memories (
        id, kind, agent_id, project_id, scope_label, content, normalized_content, content_hash,
        hash_version, type, tags, who, importance, pinned, visibility, source_type, source_id,
        idempotency_key, expires_at, announced_at, created_at, updated_at, updated_by, origin_node,
        agent_epoch, project_epoch, hlc, first_hlc, words, indexed_chars, request_digest,
        original, metadata, sequence, position, source_digest, dated, superseded_by, superseded_at, user_id,
        corrects, standing
    )
    SELECT id, kind, agent_id, project_id, scope_label, content, normalized_content, content_hash,
           hash_version, type, tags, who, importance, pinned, visibility, source_type, source_id,
           idempotency_key, expires_at, announced_at, created_at, updated_at, updated_by, origin_node,
           agent_epoch, project_epoch, hlc, hlc, words::tsvector, indexed_chars, request_digest,
           original, metadata, sequence, position, source_digest, dated, superseded_by, superseded_at, user_id,
           corrects, (:weights::smallint[])[array_position(:standing::bytea[], g.id::bytea)]
    FROM given g
    WHERE :as_variants::boolean OR g.source_id IS NOT NULL OR NOT EXISTS (
        -- IS NOT DISTINCT FROM keeps the planner from choosing the index of agents.
        SELECT FROM memories m
        WHERE m.content_hash = g.content_hash AND coalesce(m.scope_label, '') = coalesce(g.scope_label, '')
          AND user_key(m.user_id) = user_key(g.user_id)
          AND m.kind = 'cell' AND m.source_id IS NULL AND m.deleted_at IS NULL AND m.visibility <> 'archived'
          AND (m.dated OR m.superseded_by IS NULL)
          AND m.agent_id IS NOT DISTINCT FROM g.agent_id AND m.who IS NOT DISTINCT FROM g.who
          AND m.dated = g.dated AND (NOT m.dated OR m.created_at = g.created_at)
        OFFSET 0)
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
    SELECT id, agent_id, project_id, user_id, 'created', coalesce(original, content), updated_by, updated_at
    FROM inserted WHERE :with_events::boolean
), announced AS (
    INSERT INTO diffs (diff_id, kind, project_id, agent_id, agent_epoch, project_epoch, memory_id,
                       origin_node, hlc, model, q8, body, sig, expires_at, drop_after)
    SELECT diff_id, diff_kind, project_id, agent_id, agent_epoch, project_epoch, id,
           origin_node, hlc, model, q8, body, sig, diff_expires_at, drop_after
    FROM inserted WHERE diff_id IS NOT NULL
    ON CONFLICT (diff_id) DO NOTHING
)
SELECT id FROM added
WHERE cardinality(:marks::bytea[]) = 0 OR (SELECT check_not_removed(:marks, :seen::bigint[], count(*)) FROM added);

-- name: request_digest
-- The digest of the request that stored a row under its idempotency key.
SELECT request_digest FROM memories WHERE id = :id;

-- name: source_digests
-- The hash of the fields from the last import of each memory, where known.
SELECT id, source_digest FROM memories WHERE id = ANY (:ids::bytea[]) AND source_digest IS NOT NULL;

-- name: set_source_digest
-- Replace the hash of the fields from the last import of a memory.
UPDATE memories SET source_digest = :digest WHERE id = :id;

-- name: source_states
-- The hash of the fields and the visibility from the last import of each memory, where known.
SELECT id, source_digest AS digest, coalesce(source_visibility, visibility) AS visibility
FROM memories WHERE id = ANY (:ids::bytea[]) AND source_digest IS NOT NULL;

-- name: set_source_states
-- Set the hash and the visibility from the last import of new memories. The visibility is set only
-- where no other live memory has the same source and visibility.
UPDATE memories m SET source_digest = g.digest,
    source_visibility = CASE WHEN NOT EXISTS (
        SELECT FROM memory_rows o
        WHERE o.source_id = m.source_id AND o.agent_id = m.agent_id AND o.id <> m.id AND o.deleted_at IS NULL
          AND o.project_id IS NOT DISTINCT FROM m.project_id AND o.scope_label IS NOT DISTINCT FROM m.scope_label
          AND o.source_type IS NOT DISTINCT FROM m.source_type AND o.who IS NOT DISTINCT FROM m.who
          AND o.source_visibility = g.visibility AND user_key(o.user_id) = user_key(m.user_id)
    ) THEN g.visibility ELSE m.source_visibility END
FROM unnest(:ids::bytea[], :digests::bytea[], :visibilities::text[]) AS g (id, digest, visibility)
WHERE m.id = g.id;
