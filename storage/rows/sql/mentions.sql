-- A mention links a memory to an entity of the knowledge graph whose name it contains.

-- name: named_entities
-- Entities by name or alias in the graph of one agent, project and epoch; at most `most` for each
-- name.
SELECT n.name, e.id::bytea AS id, g.graph_id
FROM graphs g CROSS JOIN unnest(:names::text[]) AS n (name)
CROSS JOIN LATERAL (
    SELECT e.id FROM entities e WHERE e.graph_id = g.graph_id AND e.canonical_name = n.name AND e.archived_at IS NULL
    UNION ALL
    SELECT a.entity_id FROM entity_aliases a WHERE a.graph_id = g.graph_id AND a.canonical_alias = n.name
    LIMIT :most) e
WHERE g.agent_id = :agent_id AND user_key(g.user_id) = user_key(:user_id) AND g.project_id IS NOT DISTINCT FROM :project_id::bytea
  AND g.agent_epoch = :agent_epoch AND g.project_epoch = :project_epoch;

-- name: link
-- Link memories to entities.
INSERT INTO memory_entity_mentions (memory_id, entity_id, graph_id)
SELECT m.id, m.entity_id, :graph FROM unnest(:ids::bytea[], :entities::bytea[]) AS m (id, entity_id)
ON CONFLICT DO NOTHING;

-- name: link_texts
-- Link entities with new names to the memories of their graph that contain the name as a phrase.
-- `gap` is the white space between words, with the punctuation and possessive around it. It is
-- removed from the name too, which may begin with a dot or end with a combining mark.
INSERT INTO memory_entity_mentions (memory_id, entity_id, graph_id)
SELECT m.id, n.entity_id, g.graph_id
FROM unnest(:entities::bytea[], :names::text[], :terms::text[]) AS n (entity_id, name, terms)
JOIN graphs g ON g.graph_id = :graph
CROSS JOIN (VALUES ('([''’]s)?[^\w+#]*\s[^\w]*' COLLATE unicode_case)) AS p (gap)
CROSS JOIN LATERAL (
    SELECT w.id FROM memories w
    WHERE w.words @@ n.terms::tsquery AND w.agent_id = g.agent_id AND w.project_id IS NOT DISTINCT FROM g.project_id
      AND w.agent_epoch = g.agent_epoch AND w.project_epoch = g.project_epoch AND w.deleted_at IS NULL
      AND user_visible(w.user_id, g.user_id, g.user_id IS NULL, false)
      AND w.source_type IS DISTINCT FROM 'store-item'
      AND position(n.name IN w.normalized_content) > 0
      AND position(regexp_replace(' ' || n.name || ' ', p.gap, ' ', 'g')
                   IN regexp_replace(' ' || left(w.normalized_content, :characters) || ' ', p.gap, ' ', 'g')) > 0
    LIMIT :most) m
ON CONFLICT DO NOTHING;

-- name: unlink
-- Delete the mentions of memories; returns the entity of each.
DELETE FROM memory_entity_mentions WHERE memory_id = ANY (:ids::bytea[]) RETURNING entity_id;

-- name: copy_links
-- Link an entity to the memories of one that is merged into it.
INSERT INTO memory_entity_mentions (memory_id, entity_id, graph_id, merged_from)
SELECT memory_id, :target::bytea, graph_id, :source::bytea FROM memory_entity_mentions WHERE entity_id = :source::bytea
ON CONFLICT DO NOTHING;

-- name: drop_copies
-- Delete the mentions that an entity got by a merge.
DELETE FROM memory_entity_mentions WHERE entity_id = :target AND merged_from = :source;

-- name: lock_graphs_of
-- Lock the graphs of the given entities until the commit, in order.
SELECT graph_id FROM graphs WHERE graph_id IN (SELECT graph_id FROM entities WHERE id = ANY (:ids::bytea[]))
ORDER BY graph_id FOR UPDATE;

-- name: drop_unknown
-- Delete those of the given entities that have no mention, aspect, claim, link, assertion or task
-- left. Pinned and archived ones stay. A link that was archived with its deleted source still counts,
-- since that source may be recovered or under a legal hold.
DELETE FROM entities e
WHERE e.id = ANY (:ids::bytea[]) AND e.pinned_at IS NULL AND e.archived_at IS NULL
  AND NOT EXISTS (SELECT FROM memory_entity_mentions m WHERE m.entity_id = e.id)
  AND NOT EXISTS (SELECT FROM entity_aspects a WHERE a.entity_id = e.id
                  AND (a.archived_at IS NULL OR EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = a.id)))
  AND NOT EXISTS (SELECT FROM epistemic_assertions s WHERE s.entity_id = e.id)
  AND NOT EXISTS (SELECT FROM task_meta t WHERE t.entity_id = e.id)
  AND NOT EXISTS (SELECT FROM entity_dependencies d
                  WHERE (d.source_entity_id = e.id OR d.target_entity_id = e.id)
                    AND (d.archived_at IS NULL OR d.archive_reason = :source_deleted))
RETURNING e.id;
