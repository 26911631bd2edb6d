-- The turns that several agents share under one key; see `storage/conversations.py`.

-- name: has_several_agents
-- Whether more than one agent has turns among the visible memories that match the filters.
SELECT count(DISTINCT m.agent_id) > 1 FROM live_rows m
WHERE memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
  AND m.source_type = 'turn'
  AND {filters};

-- name: used_by_others
-- The numbers, from 1, of the keys under which some agent besides the one in `agents` has a row.
SELECT k.number
FROM unnest(:in_projects::bytea[], :users::text[], :sequences::text[], :agents::bytea[])
     WITH ORDINALITY AS k (project_id, user_id, sequence, agent_id, number)
CROSS JOIN LATERAL (
    SELECT FROM memories m
    WHERE m.sequence = k.sequence AND user_key(m.user_id) = user_key(k.user_id)
      AND m.project_id IS NOT DISTINCT FROM k.project_id AND m.agent_id IS DISTINCT FROM k.agent_id
    LIMIT 1
) other;

-- name: outline
-- The visible shared turns under each key, by time. `number` is the index into the arrays, from 1.
SELECT k.number, m.id, m.agent_id, m.created_at, m.first_hlc, m.scope_label
FROM unnest(:in_projects::bytea[], :users::text[], :sequences::text[])
     WITH ORDINALITY AS k (project_id, user_id, sequence, number)
CROSS JOIN LATERAL (
    SELECT m.* FROM live_rows m
    WHERE m.sequence = k.sequence AND user_key(m.user_id) = user_key(k.user_id)
      AND m.project_id IS NOT DISTINCT FROM k.project_id
      AND m.source_type = 'turn' AND m.visibility = 'global' AND m.position IS NOT NULL
      AND metadata_passes(m.metadata, :of_metadata::jsonb)
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    OFFSET 0
) m
ORDER BY k.number, m.created_at, m.first_hlc, m.id;
