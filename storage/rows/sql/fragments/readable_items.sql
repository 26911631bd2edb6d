-- What a viewer can read under each key in its project: global items of any agent, and its own
-- private ones. Expired items are included, since they hide older values.
SELECT m.id, m.scope_label COLLATE "C" AS namespace, m.source_id AS key, m.expires_at, {is_value} AS is_value,
       item_stamp(m.metadata, m.hlc) COLLATE "C" AS stamp
FROM live_rows m
WHERE m.source_type = 'store-item' AND m.visibility = 'global' AND user_key(m.user_id) = user_key(:user_id)
  AND m.project_id IS NOT DISTINCT FROM :project AND m.source_id IS NOT NULL
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, '-infinity', :with_superseded)
UNION ALL
SELECT m.id, m.scope_label COLLATE "C", m.source_id, m.expires_at, {is_value},
       item_stamp(m.metadata, m.hlc) COLLATE "C"
FROM items m
-- A plain comparison would let the planner read all of the index `memories_hidden`.
WHERE m.agent_id = :viewer AND nullif(m.visibility, 'global') IS NOT NULL
  AND user_key(m.user_id) = user_key(:user_id)
  AND m.project_id IS NOT DISTINCT FROM :project AND (m.expires_at IS NULL OR m.expires_at > :now)
