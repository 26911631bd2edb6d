-- Items of the key-value store: memories whose `scope_label` is the namespace and whose `source_id`
-- is the key.

-- name: by_keys
-- The items of an agent by namespace and key, with one index lookup each. Shared deletions are included.
SELECT m.* FROM unnest((SELECT :namespaces::text[]), (SELECT :keys::text[])) AS k (namespace, key)
CROSS JOIN LATERAL (
    SELECT i.* FROM items i
    WHERE i.agent_id = :agent_id AND user_key(i.user_id) = user_key(:user_id)
      AND i.scope_label COLLATE "C" = k.namespace AND i.source_id = k.key
      AND i.project_id IS NOT DISTINCT FROM :project_id AND (i.expires_at IS NULL OR i.expires_at > :now)
    LIMIT 1
) m;

-- name: deletable_by_keys
-- The values under these keys, and the earlier ones that a recovery could bring back.
SELECT found.id FROM unnest((SELECT :namespaces::text[]), (SELECT :keys::text[])) AS k (namespace, key)
CROSS JOIN LATERAL (
    SELECT m.id FROM items m
    WHERE m.agent_id = :agent_id AND user_key(m.user_id) = user_key(:user_id)
      AND m.scope_label COLLATE "C" = k.namespace AND m.source_id = k.key
      AND m.project_id IS NOT DISTINCT FROM :project_id AND (m.expires_at IS NULL OR m.expires_at > :now)
      AND :with_live::boolean AND {is_value}
    UNION ALL
    SELECT m.id FROM memories m
    WHERE {is_recoverable_item} AND m.scope_label COLLATE "C" = k.namespace AND m.source_id = k.key
) found
LIMIT :limit;

-- name: deletable_below
-- The same for a namespace and those below it.
SELECT m.id FROM items m
WHERE m.agent_id = :agent_id AND user_key(m.user_id) = user_key(:user_id)
  AND m.project_id IS NOT DISTINCT FROM :project_id
  AND m.scope_label COLLATE "C" BETWEEN :first AND :last AND starts_with(m.scope_label || '.', :prefix)
  AND (m.expires_at IS NULL OR m.expires_at > :now) AND {is_value}
UNION ALL
SELECT m.id FROM memories m
WHERE {is_recoverable_item}
  AND m.scope_label COLLATE "C" BETWEEN :first AND :last AND starts_with(m.scope_label || '.', :prefix)
LIMIT :limit;

-- name: newest
-- The items in a namespace and below that meet the conditions, last put first. The order is by
-- hybrid logical clock, so it holds when the wall clock is set back. A few items are sorted, and many
-- are read in the order of an index, until the page is full; `hlc >= 0` selects that index.
WITH few AS MATERIALIZED (
    SELECT m.id, coalesce(m.put_hlc, m.hlc) AS put FROM memories m
    WHERE {is_own_item} AND m.content_hash IS NOT NULL AND m.scope_label COLLATE "C" BETWEEN :first AND :last
    ORDER BY m.scope_label COLLATE "C" LIMIT :few::integer + 1
), ordered AS (
    (SELECT id, put FROM few WHERE (SELECT count(*) FROM few) <= :few ORDER BY put DESC OFFSET 0)
    UNION ALL
    (SELECT m.id, coalesce(m.put_hlc, m.hlc) FROM memories m
     WHERE (SELECT count(*) FROM few) > :few AND {is_own_item} AND m.hlc >= 0 AND starts_with(m.scope_label || '.', :prefix)
     ORDER BY 2 DESC OFFSET 0)
)
SELECT m.*, NULL::float8 AS score FROM ordered o CROSS JOIN LATERAL (SELECT * FROM live_rows WHERE id = o.id OFFSET 0) m
WHERE m.content_hash IS NOT NULL AND m.visibility <> 'archived' AND m.superseded_by IS NULL
  AND m.project_id IS NOT DISTINCT FROM :project_id AND starts_with(m.scope_label || '.', :prefix)
  AND (m.expires_at IS NULL OR m.expires_at > :now) AND {is_value} AND {item_conditions}
ORDER BY o.put DESC
LIMIT :limit OFFSET :offset;

-- name: nearest
-- As `newest`, by cosine to a vector and by words; items without a vector are left out.
WITH candidates AS MATERIALIZED (
    SELECT m.id, dot_product(e.vector, :vector) AS cosine
    FROM items m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
    WHERE m.agent_id = :agent_id AND user_key(m.user_id) = user_key(:user_id)
      AND m.project_id IS NOT DISTINCT FROM :project_id
      AND m.scope_label COLLATE "C" BETWEEN :first AND :last AND starts_with(m.scope_label || '.', :prefix)
      AND (m.expires_at IS NULL OR m.expires_at > :now)
      AND {is_searched} AND {item_conditions}
), {ranked_items};

-- name: namespaces
-- The distinct namespaces with items, cut to `depth` labels, in the order of their labels. A skip
-- scan of the index avoids reading all items of a namespace, and only those up to the page are looked into.
WITH RECURSIVE stored AS (
    SELECT min(m.scope_label COLLATE "C") AS name FROM memories m WHERE {is_own_item} AND m.content_hash IS NOT NULL
    UNION ALL
    SELECT (SELECT min(m.scope_label COLLATE "C") FROM memories m
            WHERE {is_own_item} AND m.content_hash IS NOT NULL AND m.scope_label COLLATE "C" > s.name)
    FROM stored s WHERE s.name IS NOT NULL
)
SELECT labels FROM (
    SELECT (string_to_array(name, '.'))[1 : :depth] COLLATE "C" AS labels, array_agg(name) AS names FROM stored
    WHERE name IS NOT NULL AND name ~ ALL (:patterns::text[]) GROUP BY 1 ORDER BY 1 OFFSET 0
) cut
WHERE EXISTS (
    SELECT FROM unnest(cut.names) AS name CROSS JOIN LATERAL (
        SELECT FROM items m
        WHERE {is_own_item} AND m.scope_label COLLATE "C" = name AND m.project_id IS NOT DISTINCT FROM :project_id
          AND (m.expires_at IS NULL OR m.expires_at > :now) AND {is_value}
        LIMIT 1
    ) live)
ORDER BY labels
LIMIT :limit OFFSET :offset;

-- name: lifetimes
-- The items in some namespaces that have an expiry and have not reached it.
SELECT m.id, m.expires_at, m.metadata::text FROM items m
WHERE m.agent_id = :agent_id AND user_key(m.user_id) = user_key(:user_id)
  AND m.project_id IS NOT DISTINCT FROM :project_id
  AND m.scope_label COLLATE "C" = ANY (:namespaces::text[]) AND m.expires_at > :now
ORDER BY m.id;

-- name: extend
-- Postpone the expiry of live items.
UPDATE memories m SET expires_at = e.expires_at
FROM unnest(:ids::bytea[], :ends::timestamptz[]) AS e (id, expires_at)
WHERE m.id = e.id AND m.deleted_at IS NULL AND m.expires_at < e.expires_at;

-- name: replace
-- Store new values of items, each with its vector and an event; returns the ids of the updated
-- ones. Skips items that changed since their version was read, were ever announced to peers, or are
-- under a legal hold. Changes nothing when the agent or project is not in its expected epoch.
WITH open_scopes AS MATERIALIZED (
    SELECT s.scope_id FROM scopes s
    JOIN unnest((SELECT :kinds::text[]), (SELECT :handles::bytea[]), (SELECT :epochs::integer[]))
        AS e (kind, handle, epoch)
        ON s.kind = e.kind AND s.handle = e.handle AND s.open_epoch = e.epoch AND s.moved_to IS NULL
    ORDER BY s.scope_id
    FOR SHARE OF s
), given AS MATERIALIZED (
    SELECT b.*, r.version, r.changes FROM unnest((SELECT :memories::new_memory[])) AS b
    JOIN unnest((SELECT :ids::bytea[]), (SELECT :versions::bigint[]), (SELECT :changes::text[]))
        AS r (memory_id, version, changes) ON r.memory_id = b.id
    WHERE (SELECT count(*) FROM open_scopes) = cardinality(:handles::bytea[])
), changed AS (
    UPDATE memories m SET
        content = g.content, original = g.original, normalized_content = g.normalized_content,
        content_hash = g.content_hash, hash_version = g.hash_version, words = g.words::tsvector,
        indexed_chars = g.indexed_chars, metadata = g.metadata, expires_at = g.expires_at,
        updated_at = g.updated_at, updated_by = g.updated_by, origin_node = g.origin_node,
        agent_epoch = g.agent_epoch, project_epoch = g.project_epoch, hlc = g.hlc, put_hlc = NULL
    FROM given g
    WHERE m.id = g.id AND m.hlc = g.version AND m.deleted_at IS NULL AND m.announced_at IS NULL
      AND NOT is_held(m.id, m.agent_id, m.project_id)
    RETURNING m.id
), replaced AS MATERIALIZED (
    SELECT g.* FROM given g JOIN changed c ON c.id = g.id
), vectors AS (
    INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector, cluster_id)
    SELECT id, agent_id, project_id, model, vector,
           (SELECT c.cluster_id FROM clusters c WHERE c.cluster_id = replaced.cluster_id FOR KEY SHARE)
    FROM replaced WHERE vector IS NOT NULL
    ON CONFLICT (memory_id, model) DO UPDATE
        SET vector = excluded.vector, cluster_id = excluded.cluster_id
        WHERE embeddings.vector IS DISTINCT FROM excluded.vector
), others AS (
    DELETE FROM embeddings e USING replaced r
    WHERE e.memory_id = r.id AND (r.vector IS NULL OR e.model <> r.model)
), events AS (
    INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, changed_by, metadata, created_at)
    SELECT id, agent_id, project_id, user_id, 'updated', updated_by, changes::jsonb, updated_at FROM replaced
)
SELECT id FROM changed;
