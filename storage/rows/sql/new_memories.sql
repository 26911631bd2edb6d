-- A diff is one signed version of a memory. A scope is an agent or a project; its epoch is a
-- generation that an erasure ends.

-- name: insert_memories
-- Insert memories with their vectors, first events and diffs. Inserts nothing when a scope is not
-- in its expected epoch; skips memories that conflict with a live text, source id or idempotency
-- key, or with the key of a restricted or archived memory.
-- Without `as_variants` it also skips a text that is stored with other metadata, which the
-- caller may want to merge. Arrays come from sub-selects, so that their length is unknown to the planner: it keeps one
-- generic plan instead of planning again for each length, which costs more than the insert of a
-- row. While `is_importing`, words enter their GIN index 2,500 rows at a time, which saves a quarter
-- of the server's time and WAL. `standing` has the ids of the memories with standing statements, and
-- `weights` their weights. It fails if a removal has left one of `marks` since its time in `seen`.
WITH {given_in_open_scopes}, {store_given}
{added_unless_removed};

-- name: insert_with_walks
-- As `insert_memories`, with the first steps of the walks of those that are inserted.
WITH {given_in_open_scopes}, {store_given}, walking AS (SELECT id FROM added), {save_steps}
{added_unless_removed};

-- name: insert_copies
-- Insert the memories of peers, and the steps of their walks, unless they are deleted or have left
-- a trace here. `scopes` also has the memories that are only forwarded. Returns all that passed.
WITH admitted AS MATERIALIZED (
    SELECT unnest(unknown_memories(undeleted_memories(:scopes::memory_scope[]))) AS id
    EXCEPT SELECT unnest(walked_memories((SELECT :steps::walk_step[])))
), given AS MATERIALIZED (
    SELECT b.* FROM unnest((SELECT :memories::new_memory[])) AS b
    WHERE b.id = ANY (ARRAY(SELECT id FROM admitted)) AND {may_be_stored}
), {store_given}, walking AS MATERIALIZED (
    SELECT id::bytea FROM added UNION ALL SELECT id FROM admitted WHERE id = ANY (:forwarded::bytea[])
), {save_steps}
SELECT id FROM walking;

-- name: replace_copies
-- As `insert_copies`, for new versions of rows that the caller has locked. The memories that are `rewritten` have a new
-- text, and so lose their vectors. During a re-embedding nothing passes, since a trigger then deletes vectors, too.
WITH admitted AS MATERIALIZED (
    SELECT unnest(replaceable_memories(undeleted_memories(:scopes::memory_scope[]))) AS id
    EXCEPT SELECT unnest(walked_memories((SELECT :steps::walk_step[])))
), inserted AS MATERIALIZED (
    SELECT b.* FROM unnest((SELECT :memories::new_memory[])) AS b
    WHERE b.id = ANY (ARRAY(SELECT id FROM admitted)) AND {may_be_stored} AND NOT EXISTS (SELECT FROM reembeddings)
), walking AS (
    UPDATE memories m SET
        scope_label = g.scope_label, content = g.content, original = g.original, normalized_content = g.normalized_content,
        content_hash = g.content_hash, hash_version = g.hash_version, words = g.words::tsvector, indexed_chars = g.indexed_chars,
        standing = (:weights::smallint[])[array_position(:standing::bytea[], g.id::bytea)],
        type = g.type, tags = g.tags, who = g.who, importance = g.importance, pinned = g.pinned,
        visibility = g.visibility, source_visibility = coalesce(m.source_visibility, m.visibility),
        created_at = g.created_at, expires_at = g.expires_at, announced_at = g.announced_at, updated_at = g.updated_at,
        updated_by = g.updated_by, origin_node = g.origin_node, agent_epoch = g.agent_epoch, project_epoch = g.project_epoch,
        hlc = g.hlc, source_type = g.source_type, source_id = g.source_id, metadata = g.metadata, sequence = g.sequence,
        position = g.position, corrects = g.corrects, held_from = g.held_from, stated_in = g.stated_in, stated_as = g.stated_as,
        -- The mark of the home takes the place of one that this node has derived.
        corrected = m.corrected AND g.superseded_by IS NULL, superseded_by = coalesce(g.superseded_by, m.superseded_by),
        superseded_at = coalesce(g.superseded_at, m.superseded_at)
    FROM inserted g WHERE m.id = g.id AND m.id = ANY (ARRAY(SELECT id::bytea FROM inserted))
    RETURNING m.id
), vectors AS (
    INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector)
    SELECT id, agent_id, project_id, model, vector FROM inserted
    ON CONFLICT (memory_id, model) DO UPDATE SET vector = excluded.vector, cluster_id = NULL
    WHERE embeddings.memory_id = ANY (:rewritten::bytea[])
), other_vectors AS (
    DELETE FROM embeddings e USING inserted g
    WHERE e.memory_id = ANY (:rewritten::bytea[]) AND e.memory_id = g.id AND e.model <> g.model
), older_diffs AS (
    DELETE FROM diffs d USING inserted g
    WHERE d.memory_id = ANY (ARRAY(SELECT id::bytea FROM inserted)) AND d.memory_id = g.id AND d.hlc < g.hlc
), {store_diffs}, {save_steps}
SELECT id FROM walking;

-- name: request_digests
-- The digest of the request that stored each row under its idempotency key.
SELECT id, request_digest FROM memories WHERE id = ANY (:ids::bytea[]);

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
