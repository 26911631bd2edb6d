-- The kind `cell` is a memory as an agent stored it. `l1`, `l2` and `beacon` are summaries of
-- clusters, and `agent` is the description of an agent.

-- name: insert_memory
-- Insert a memory; no row when a live one has the same text, source id or idempotency key.
INSERT INTO memories (
    id, kind, agent_id, project_id, scope_label, content, normalized_content, content_hash,
    hash_version, type, tags, who, importance, pinned, visibility, source_type, source_id,
    idempotency_key, expires_at, deleted_at, announced_at, created_at, updated_at, updated_by, origin_node,
    agent_epoch, project_epoch, hlc, first_hlc, words, indexed_chars, original, metadata, sequence, position,
    dated, superseded_by, superseded_at, restated_at, user_id, corrects, corrected, standing,
    held_from, stated_in, stated_as
) VALUES (
    :id, :kind, :agent_id, :project_id, :scope_label, :content, :normalized_content, :content_hash,
    :hash_version, :type, :tags, :who, :importance, :pinned, :visibility, :source_type, :source_id,
    :idempotency_key, :expires_at, :deleted_at, :announced_at, :created_at, :updated_at, :updated_by, :origin_node,
    :agent_epoch, :project_epoch, :hlc, :first_hlc, :words::text::tsvector, :indexed_chars, :original, :metadata, :sequence, :position,
    :dated, :superseded_by, :superseded_at, :restated_at, :user_id, :corrects, :corrected, :standing,
    :held_from, :stated_in, :stated_as
) ON CONFLICT DO NOTHING
RETURNING id;

-- name: upsert_vector
-- Insert or replace the vector of a memory under one model. A cluster that no longer exists is
-- stored as NULL. The memory's row is stamped, so that the cold index sees the change.
WITH stamped AS (
    UPDATE memories SET changed = pg_current_xact_id()
    WHERE id = :memory_id::bytea AND changed IS DISTINCT FROM pg_current_xact_id()
)
INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector, cluster_id)
VALUES (:memory_id::bytea, :agent_id, :project_id, :model, :vector,
        (SELECT c.cluster_id FROM clusters c WHERE c.cluster_id = :cluster_id FOR KEY SHARE))
ON CONFLICT (memory_id, model) DO UPDATE
    SET vector = excluded.vector, cluster_id = excluded.cluster_id;

-- name: by_source
-- The undeleted row of an agent with a source id.
SELECT m.* FROM memory_rows m
WHERE m.source_id = :source_id AND m.agent_id = :agent_id AND m.project_id IS NOT DISTINCT FROM :project_id
  AND m.scope_label IS NOT DISTINCT FROM :scope_label AND m.deleted_at IS NULL AND m.source_visibility = :visibility
  AND m.source_visibility <> 'archived' AND user_key(m.user_id) = user_key(:user_id)
LIMIT 1;

-- name: by_ids
-- Rows by id, deleted ones included.
SELECT m.* FROM memory_rows m WHERE m.id = ANY (:ids::bytea[]);

-- name: lock_by_ids
-- Rows by id, deleted ones included, locked in id order.
SELECT m.* FROM memory_rows m WHERE m.id = ANY (:ids::bytea[]) ORDER BY m.id FOR UPDATE OF m;

-- name: lock_live
-- Rows by id that are neither deleted nor erased, locked in id order.
SELECT m.* FROM memory_rows m
WHERE m.id = ANY (:ids::bytea[]) AND m.deleted_at IS NULL AND EXISTS (SELECT FROM live_rows l WHERE l.id = m.id)
ORDER BY m.id FOR UPDATE OF m;

-- name: plan_for_values
-- Plan the queries of this transaction with their parameter values: an index is best for the rows
-- of one isolated agent, but not for those that all agents share.
SET LOCAL plan_cache_mode = force_custom_plan;

-- name: plan_by_index
-- Make the rest of this transaction read indexes, in their order, whatever the statistics say. A restored
-- database has no statistics at first, and columns with personal data never have any.
SELECT set_config('enable_seqscan', 'off', true), set_config('enable_sort', 'off', true), set_config('jit', 'off', true);

-- name: search_vectors
-- Exact nearest neighbours by inner product among visible rows.
WITH near AS MATERIALIZED (
    SELECT m.id, -dot_product(e.vector, :vector) AS distance
    FROM embeddings e JOIN live_rows m ON m.id = e.memory_id AND m.agent_id = e.agent_id
    WHERE e.model = :model
      AND m.kind <> 'agent' AND {is_searched}
      AND {filters}
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    ORDER BY distance
    LIMIT :limit
)
SELECT m.*, -n.distance AS score FROM near n JOIN memory_rows m ON m.id = n.id
ORDER BY n.distance, m.id;

-- name: count_visible
-- The number of visible rows, at most `most`.
SELECT count(*) FROM (
    SELECT FROM live_rows m
    WHERE m.kind <> 'agent'
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    LIMIT :most
) v;

-- name: with_vectors
-- Live rows with their vectors, by id.
SELECT m.*, e.vector FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
WHERE m.id = ANY (:ids::bytea[]);

-- name: loaded_first
-- Ids of unexpired live rows with vectors, concatenated: kinds that are never evicted, then the
-- rows that were recalled, by how often.
SELECT coalesce(string_agg(f.id, ''::bytea), ''::bytea) FROM (
    SELECT m.id::bytea FROM (
        SELECT id FROM memories WHERE kind <> 'cell' AND kind IN ('beacon', 'l2', 'agent')
        UNION SELECT memory_id FROM memory_accesses WHERE n > 0
    ) c JOIN live_rows m ON m.id = c.id JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
    WHERE m.expires_at IS NULL OR m.expires_at > :now
    ORDER BY (m.kind IN ('beacon', 'l2', 'agent')) DESC, m.access_count DESC, m.created_at DESC, m.id
    LIMIT :limit
) f;

-- name: loaded_next
-- The ids of the `limit` newest unexpired live rows with vectors before a position, concatenated,
-- and the position of the last. The last row is chosen first, or the sort would copy all ids into each row.
WITH page AS MATERIALIZED (
    SELECT m.id, m.created_at, m.first_hlc FROM live_rows m
    WHERE (m.created_at, m.first_hlc) <= (coalesce(:created_at::timestamptz, 'infinity'), :first_hlc::bigint)
      AND NOT coalesce((m.created_at, m.first_hlc) = (:created_at::timestamptz, :first_hlc::bigint)
                       AND m.id::bytea >= :id::bytea, false)
      AND (m.expires_at IS NULL OR m.expires_at > :now)
      AND EXISTS (SELECT FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model OFFSET 0)
    ORDER BY m.created_at DESC, m.first_hlc DESC, m.id DESC LIMIT :limit
)
SELECT created_at, first_hlc, id, (SELECT string_agg(id, ''::bytea) FROM page) AS ids
FROM (SELECT * FROM page ORDER BY created_at, first_hlc, id LIMIT 1) AS oldest;

-- name: has_other_vectors
-- Whether an unexpired live row has a vector of another model and none of this one.
SELECT EXISTS (
    SELECT FROM embeddings o JOIN live_rows m ON m.id = o.memory_id
    WHERE o.model <> :model AND (m.expires_at IS NULL OR m.expires_at > :now)
      AND NOT EXISTS (SELECT FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model)
);

-- name: add_access_counts
-- Add to the recall counts of those memories that exist and have no tombstone.
INSERT INTO memory_accesses (memory_id, n)
SELECT m.id, a.n FROM unnest(:ids::bytea[], :counts::bigint[]) AS a (id, n) JOIN memories m ON m.id = a.id
WHERE NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
FOR KEY SHARE OF m
ON CONFLICT (memory_id) DO UPDATE SET n = memory_accesses.n + excluded.n;

-- name: soft_delete
-- Mark rows as deleted; retention removes them later. A `version` of NULL keeps `hlc`.
UPDATE memories SET deleted_at = :now, deleted_cause = :cause, updated_at = :now, updated_by = :actor,
    hlc = coalesce(:version::bigint, hlc),
    put_hlc = CASE WHEN source_type = 'store-item' THEN coalesce(put_hlc, hlc) END
WHERE id = ANY (:ids::bytea[]) AND deleted_at IS NULL
RETURNING id;

-- name: set_cause
-- Change why rows are deleted.
UPDATE memories SET deleted_cause = :cause
WHERE id = ANY (:ids::bytea[]) AND deleted_at IS NOT NULL AND deleted_cause IS DISTINCT FROM :cause
RETURNING id;

-- name: hidden_by
-- Those of the rows that are deleted for a cause.
SELECT id FROM memories WHERE id = ANY (:ids::bytea[]) AND deleted_cause = :cause;

-- name: supersede
-- Record the memories that replace others; a successor of NULL makes a memory current again. Without
-- `at`, a memory ends when its successor begins, or now if the successor is the older one.
UPDATE memories m SET superseded_by = s.successor, corrected = false, replaced = false,
    updated_at = :now, updated_by = :actor, hlc = :version,
    superseded_at = CASE WHEN s.successor IS NOT NULL THEN coalesce(
        :at::timestamptz,
        (SELECT n.created_at FROM memories n WHERE n.id = s.successor AND n.created_at >= m.created_at),
        :now) END
FROM unnest(:ids::bytea[], :successors::bytea[]) AS s (id, successor) WHERE m.id = s.id;

-- name: update_memory
-- Update the columns that a new version can change. An item keeps its place in the order of puts unless it gets a new
-- value or expiry.
UPDATE memories SET
    scope_label = :scope_label, content = :content, original = :original, normalized_content = :normalized_content, content_hash = :content_hash,
    hash_version = :hash_version, words = :words::text::tsvector, indexed_chars = :indexed_chars, standing = :standing,
    type = :type, tags = :tags, who = :who, importance = :importance, pinned = :pinned,
    visibility = :visibility, source_visibility = coalesce(source_visibility, visibility),
    created_at = :created_at, expires_at = :expires_at, deleted_at = :deleted_at, announced_at = :announced_at, updated_at = :updated_at, updated_by = :updated_by,
    origin_node = :origin_node, agent_epoch = :agent_epoch, project_epoch = :project_epoch, hlc = :hlc,
    source_type = :source_type, source_id = :source_id, metadata = :metadata, sequence = :sequence, position = :position,
    corrects = :corrects, held_from = :held_from, stated_in = :stated_in, stated_as = :stated_as,
    deleted_cause = CASE WHEN :deleted_at::timestamptz IS NOT NULL THEN deleted_cause END,
    put_hlc = CASE WHEN source_type = 'store-item' AND content = :content AND expires_at IS NOT DISTINCT FROM :expires_at
                    AND metadata::text IS NOT DISTINCT FROM :metadata::json::text THEN coalesce(put_hlc, hlc) END
WHERE id = :id;

-- name: delete_memories
-- Delete rows.
DELETE FROM memories WHERE id = ANY (:ids::bytea[]) RETURNING id;

-- name: delete_vectors
-- Delete the vectors of memories.
DELETE FROM embeddings WHERE memory_id = ANY (:ids::bytea[]);

-- name: description_memory
-- The memory of kind `agent` with the description of an agent.
SELECT m.* FROM (SELECT * FROM memory_rows WHERE kind = 'agent' AND agent_id = :agent_id OFFSET 0) m
WHERE m.deleted_at IS NULL
ORDER BY m.created_at DESC LIMIT 1;

-- name: ids_of_agents
-- Memories of the given agents in a project, without deleted ones that a legal hold keeps.
SELECT id FROM memories WHERE project_id = :project_id AND agent_id = ANY (:agents::bytea[])
AND (deleted_at IS NULL OR NOT is_held(id, agent_id, project_id))
ORDER BY id LIMIT :limit FOR UPDATE;

-- name: count_of_agents
-- The number of live memories that the given agents stored in a project.
SELECT count(*) FROM memories
WHERE project_id = :project_id AND agent_id = ANY (:agents::bytea[]) AND kind = 'cell' AND deleted_at IS NULL;

-- name: take_over
-- Make this node the origin of up to `limit` memories of an agent.
UPDATE memories SET origin_node = :node_id WHERE id IN (
    SELECT id FROM memories WHERE agent_id = :agent_id AND kind = 'cell' AND origin_node <> :node_id
    ORDER BY id LIMIT :limit FOR UPDATE);

-- name: unshared_of
-- Memories of an agent that no peer may have, without deleted ones that a legal hold keeps.
SELECT id FROM memories WHERE agent_id = :agent_id
AND NOT (announced_at IS NOT NULL AND visibility = 'global' AND deleted_at IS NULL)
AND (deleted_at IS NULL OR NOT is_held(id, agent_id, project_id))
ORDER BY id LIMIT :limit FOR UPDATE;

-- name: usage_of_agent
-- The number of an agent's memories, and the bytes of their texts, tags, metadata and labels, and
-- of earlier texts.
SELECT count(*) AS memories,
       coalesce(sum(octet_length(coalesce(m.original, m.content)) + coalesce(octet_length(m.metadata::text), 0)
                    + octet_length(array_to_string(m.tags, ''))
                    + octet_length(concat(m.who, m.scope_label, m.source_type, m.source_id, m.sequence, m.idempotency_key))), 0)
       + (SELECT coalesce(sum(octet_length(h.old_content)), 0) FROM memory_history h WHERE h.agent_id = :id) AS bytes
FROM memories m WHERE m.agent_id = :id AND m.kind = 'cell' AND m.origin_node = :node_id;

-- name: usage_of_project
-- As `usage_of_agent`, for the memories of this node's agents in a project.
SELECT count(*) AS memories,
       coalesce(sum(octet_length(coalesce(m.original, m.content)) + coalesce(octet_length(m.metadata::text), 0)
                    + octet_length(array_to_string(m.tags, ''))
                    + octet_length(concat(m.who, m.scope_label, m.source_type, m.source_id, m.sequence, m.idempotency_key))), 0)
       + (SELECT coalesce(sum(octet_length(h.old_content)), 0)
          FROM memory_history h JOIN agents a ON a.agent_id = h.agent_id WHERE h.project_id = :id) AS bytes
FROM memories m WHERE m.project_id = :id AND m.kind = 'cell' AND m.origin_node = :node_id;

-- name: stored_model
-- The model of the stored vectors, by a sample; during a re-embedding the old one.
SELECT coalesce((SELECT old_model FROM reembeddings),
                (SELECT model FROM (SELECT model FROM embeddings LIMIT 10000) sample
                 GROUP BY model ORDER BY count(*) DESC LIMIT 1));

-- name: vector_of
-- The vector of a memory.
SELECT vector FROM embeddings WHERE memory_id = :id AND model = :model;
