-- Whether the memory `t` is a turn of the session whose summary is `m`.
(t.sequence = m.sequence AND user_key(t.user_id) = user_key(m.user_id) AND t.position IS NOT NULL
 AND (t.agent_id, t.project_id) IS NOT DISTINCT FROM (m.agent_id, m.project_id))
