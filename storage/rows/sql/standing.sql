-- What a context contains whatever its query.

-- name: pinned
-- The agent's pinned memories: those of the user, then the general ones.
SELECT m.id, m.content, m.who AS label, m.type = 'constraint' AS is_constraint FROM live_rows m
WHERE m.agent_id = :reader AND m.pinned AND user_key(m.user_id) = ANY (ARRAY[user_key(:user_id), user_key(NULL)])
  AND m.kind = 'cell' AND m.source_type IS DISTINCT FROM 'store-item'
  AND memory_visible(m, :reader, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
                     :with_superseded)
ORDER BY m.user_id IS NULL, m.importance DESC, m.created_at DESC, m.id LIMIT :limit;

-- name: claims
-- The current claims about the user, about pinned entities, and about the most mentioned entities of the user's own
-- graph, in this order.
WITH readable AS MATERIALIZED (
    SELECT graph_id, user_id FROM graphs
    WHERE graph_id = ANY (open_graphs(:agent_id, :project_id, :projects, :confined, :user_id, :general))
), chosen AS (
    SELECT id, name, min(place) AS place FROM (
        SELECT id, name, 0 AS place FROM entities
        WHERE graph_id = ANY (ARRAY(SELECT graph_id FROM readable)) AND canonical_name = ANY (:names::text[])
          AND archived_at IS NULL
        UNION ALL
        SELECT e.id, e.name, 0 FROM entity_aliases a JOIN entities e ON e.id = a.entity_id AND e.archived_at IS NULL
        WHERE a.graph_id = ANY (ARRAY(SELECT graph_id FROM readable)) AND a.canonical_alias = ANY (:names::text[])
        UNION ALL
        SELECT id, name, 1 FROM entities
        WHERE graph_id = ANY (ARRAY(SELECT graph_id FROM readable)) AND pinned_at IS NOT NULL AND archived_at IS NULL
        UNION ALL
        (SELECT id, name, 2 FROM entities
         WHERE graph_id = ANY (ARRAY(SELECT graph_id FROM readable WHERE user_id IS NOT NULL)) AND archived_at IS NULL
         ORDER BY mentions DESC, id LIMIT :limit)
    ) found GROUP BY id, name
)
SELECT c.id, c.content, concat_ws(' / ', e.name, p.name, nullif(c.group_key, 'general'), c.claim_key) AS label,
       c.kind = 'constraint' AS is_constraint
FROM chosen e JOIN entity_aspects p ON p.entity_id = e.id AND p.archived_at IS NULL
JOIN claims c ON c.aspect_id = p.id AND c.status = 'active' AND c.graph_id = ANY (ARRAY(SELECT graph_id FROM readable))
ORDER BY c.kind <> 'constraint', e.place, c.importance * p.weight DESC, c.created_at DESC, c.id LIMIT :limit;
