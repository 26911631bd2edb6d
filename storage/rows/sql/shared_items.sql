-- Items as the agents of a project see them together. Each agent has its own row under a key, and
-- the one with the highest stamp counts. Conditions on values apply after that choice.

-- name: by_keys
-- The current items by namespace and key.
SELECT m.* FROM unnest((SELECT :namespaces::text[]), (SELECT :keys::text[])) AS k (namespace, key)
CROSS JOIN LATERAL (
    SELECT r.* FROM ({readable_items}) r WHERE r.namespace = k.namespace AND r.key = k.key
    ORDER BY r.stamp DESC, r.id DESC LIMIT 1
) w
CROSS JOIN LATERAL (SELECT m.* FROM memory_rows m WHERE m.id = w.id OFFSET 0) m
WHERE w.is_value AND (w.expires_at IS NULL OR w.expires_at > :now);

-- name: newest
-- The current items in a namespace and below that meet the conditions, last put first.
WITH found AS MATERIALIZED (
    SELECT c.id, c.stamp FROM ({current_items}) c
    CROSS JOIN LATERAL (SELECT FROM memory_rows m WHERE m.id = c.id AND {item_conditions} OFFSET 0) m
    ORDER BY c.stamp DESC, c.id DESC
    LIMIT :limit OFFSET :offset
)
SELECT m.*, NULL::float8 AS score FROM found f JOIN memory_rows m ON m.id = f.id
ORDER BY f.stamp DESC, f.id DESC;

-- name: nearest
-- As `newest`, by cosine to a vector and by words; values that are not indexed are left out.
WITH candidates AS MATERIALIZED (
    SELECT c.id, m.cosine FROM ({current_items}) c CROSS JOIN LATERAL (
        SELECT dot_product(e.vector, :vector) AS cosine
        FROM memory_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
        WHERE m.id = c.id AND {is_searched} AND {item_conditions} OFFSET 0
    ) m
), {ranked_items};

-- name: namespaces
-- The distinct namespaces with current items, cut to `depth` labels, in the order of their labels.
SELECT DISTINCT (string_to_array(c.namespace, '.'))[1 : :depth] COLLATE "C" AS labels
FROM ({current_items}) c
WHERE c.namespace ~ ALL (:patterns::text[])
ORDER BY labels
LIMIT :limit OFFSET :offset;

-- name: places
-- The namespaces and keys under which several agents have a global item.
SELECT DISTINCT m.scope_label COLLATE "C" AS namespace, m.source_id AS key FROM memories m
WHERE m.source_type = 'store-item' AND m.visibility = 'global' AND m.deleted_at IS NULL
  AND m.scope_label IS NOT NULL AND m.source_id IS NOT NULL
GROUP BY m.scope_label COLLATE "C", m.source_id, user_key(m.user_id), m.project_id
HAVING count(*) > 1;

-- name: replaced
-- The shared items of this node under some keys, each with the agents that have put a newer one.
SELECT m.id, m.hlc, m.agent_id, array_agg(n.agent_id::bytea) AS later_writers
FROM unnest((SELECT :namespaces::text[]), (SELECT :keys::text[])) AS k (namespace, key)
CROSS JOIN LATERAL (
    SELECT m.id, m.hlc, m.agent_id, m.project_id, m.user_id, item_stamp(m.metadata, m.hlc) COLLATE "C" AS stamp
    FROM live_rows m
    WHERE m.source_type = 'store-item' AND m.visibility = 'global' AND m.origin_node = :node_id
      AND m.scope_label COLLATE "C" = k.namespace AND m.source_id = k.key AND m.metadata ->> 'shared' IS NOT NULL
    OFFSET 0
) m
CROSS JOIN LATERAL (
    SELECT n.agent_id FROM live_rows n
    WHERE n.source_type = 'store-item' AND n.visibility = 'global' AND user_key(n.user_id) = user_key(m.user_id)
      AND n.scope_label COLLATE "C" = k.namespace AND n.source_id = k.key
      AND n.project_id IS NOT DISTINCT FROM m.project_id AND n.metadata ->> 'shared' IS NOT NULL
      AND (item_stamp(n.metadata, n.hlc) COLLATE "C", n.id::bytea) > (m.stamp, m.id::bytea)
    OFFSET 0
) n
GROUP BY m.id, m.hlc, m.agent_id;

-- name: expired_over_older
-- The expired shared values of this node that still hide an older item.
SELECT m.* FROM live_rows m
WHERE m.expires_at <= :now AND m.origin_node = :node_id AND {hides_older_item}
ORDER BY m.id LIMIT :limit;
