-- Whether the session `s` is new or has a memory left. The row of an emptied one stays while its turns can be recovered.
(s.next_position = 0 OR EXISTS (
    SELECT FROM memories m
    WHERE m.sequence = s.key AND user_key(m.user_id) = user_key(s.user_id) AND m.deleted_at IS NULL
      AND (m.agent_id, m.project_id) IS NOT DISTINCT FROM (s.agent_id, s.project_id)
    OFFSET 0))
