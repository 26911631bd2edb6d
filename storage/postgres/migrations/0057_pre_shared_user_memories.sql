-- The memories that peers may be sent. Unlike memory_announced, which selects the input of profiles
-- and digests, it includes those that were shared for a user.
CREATE FUNCTION memory_shared(m live_rows, project bytea, now timestamptz) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT m.project_id = project AND m.visibility = 'global' AND m.superseded_by IS NULL
       AND (m.expires_at IS NULL OR m.expires_at > now)
$$;
