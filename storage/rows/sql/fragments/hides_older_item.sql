-- Whether `m` is a shared value that hides an older global item of another agent.
(m.source_type = 'store-item' AND m.visibility = 'global' AND m.metadata ->> 'shared' IS NOT NULL AND {is_value}
 AND EXISTS (
    SELECT FROM live_rows o
    WHERE o.source_type = 'store-item' AND o.visibility = 'global' AND user_key(o.user_id) = user_key(m.user_id)
      AND o.scope_label COLLATE "C" = m.scope_label AND o.source_id = m.source_id
      AND o.project_id IS NOT DISTINCT FROM m.project_id AND o.agent_id <> m.agent_id
      AND item_stamp(o.metadata, o.hlc) COLLATE "C" < item_stamp(m.metadata, m.hlc)))
