-- Summaries of entities, graphs and sessions, and the other texts that are about an entity.

-- name: set_for_entity
-- Make a memory the summary of an entity; returns the previous one.
UPDATE entities e SET summary_id = :summary, last_synthesized_at = :now
FROM entities old WHERE e.id = :id AND old.id = e.id RETURNING old.summary_id;

-- name: set_for_graph
-- Make a memory the summary of a graph; returns the previous one.
UPDATE graphs g SET summary_id = :summary
FROM graphs old WHERE g.graph_id = :graph AND old.graph_id = g.graph_id RETURNING old.summary_id;

-- name: summaries
-- The current summaries of graphs, and of those of the given entities that are in them.
SELECT m.id::bytea, s.entity_id, m.content, m.created_at FROM (
    SELECT summary_id, NULL::bytea AS entity_id FROM graphs WHERE graph_id = ANY (:graphs::integer[])
    UNION ALL
    SELECT summary_id, id FROM entities WHERE id = ANY (:entities::bytea[]) AND graph_id = ANY (:graphs::integer[])
) s JOIN live_rows m ON m.id = s.summary_id
WHERE m.superseded_by IS NULL AND m.visibility <> 'archived' AND (m.expires_at IS NULL OR m.expires_at > :now)
ORDER BY s.entity_id NULLS FIRST, m.id;

-- name: last_dream
-- When the last dreaming pass over any of these graphs ran.
SELECT max(dreamed_at) FROM graphs WHERE graph_id = ANY (:graphs::integer[]);

-- name: mentioning
-- Current memories that name an entity and are neither claims nor summaries, the most important first.
SELECT m.* FROM memory_entity_mentions n JOIN live_rows m ON m.id = n.memory_id
WHERE n.entity_id = :entity AND m.superseded_by IS NULL AND m.visibility <> 'archived'
  AND (m.expires_at IS NULL OR m.expires_at > :now) AND m.type <> 'summary'
  AND (n.graph_id <> ALL (:foreign::integer[]) OR m.visibility = 'global')
  AND NOT EXISTS (SELECT FROM entity_attributes c WHERE c.id = m.id)
ORDER BY m.importance DESC, m.created_at DESC, m.id LIMIT :limit;

-- name: sessions_about
-- The sessions of an owner that have an entity in their checkpoint or name it, the most recent first.
SELECT s.* FROM sessions s
WHERE s.agent_id = :agent_id AND coalesce(s.user_id, '') = coalesce(:user_id::text, '')
  AND s.project_id IS NOT DISTINCT FROM :project_id::bytea AND (:key::text IS NULL OR s.key = :key)
  AND s.active_at >= coalesce(:since::timestamptz, '-infinity')
  AND (s.ended_at IS NOT NULL OR s.summarised_to > 0)
  AND (:entity::bytea = ANY (s.checkpoint) OR s.key IN (
      SELECT m.sequence FROM memory_entity_mentions n JOIN memories m ON m.id = n.memory_id
      WHERE n.entity_id = :entity AND m.deleted_at IS NULL AND m.user_id IS NOT DISTINCT FROM :user_id
      UNION ALL  -- a user's turns are not linked to the entities of the general graph
      SELECT m.sequence FROM memories m
      WHERE m.user_id = :user_id AND m.agent_id = :agent_id AND m.deleted_at IS NULL AND m.words @@ :terms::text::tsquery))
ORDER BY s.active_at DESC, s.id LIMIT :limit;
