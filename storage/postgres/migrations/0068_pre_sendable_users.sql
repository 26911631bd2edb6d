-- With 'of users' among the visibilities, the private memories of end users may be sent to the language model too.
CREATE OR REPLACE FUNCTION sendable_rows(agents bytea[], visibilities text[], at timestamp with time zone) RETURNS SETOF live_rows
    LANGUAGE sql STABLE
    AS $$
    SELECT m.* FROM live_rows m
    WHERE m.kind = 'cell' AND m.agent_id = ANY (agents) AND (m.visibility = ANY (visibilities)
           OR (m.user_id IS NOT NULL AND m.visibility = 'private' AND 'of users' = ANY (visibilities)))
      AND m.source_type IS DISTINCT FROM 'store-item' AND (m.expires_at IS NULL OR m.expires_at > at)
      AND NOT EXISTS (SELECT FROM selected_memories s WHERE s.memory_id = m.id)
      AND NOT EXISTS (SELECT FROM scopes u WHERE u.user_digest = user_digest(m.user_id)
                        AND u.owner_id IN (m.agent_id, m.project_id) AND (u.open_epoch IS NULL OR u.restricted))
      AND NOT EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = m.id AND NOT EXISTS (
          SELECT FROM live_rows s WHERE s.id = d.source_id AND (s.visibility = ANY (visibilities)
           OR (s.user_id IS NOT NULL AND s.visibility = 'private' AND 'of users' = ANY (visibilities)))))
$$;
