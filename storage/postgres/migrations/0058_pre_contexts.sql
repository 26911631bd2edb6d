-- Each context reads the pinned memories of one user.

DROP INDEX memories_pinned;
CREATE INDEX memories_pinned ON memories (agent_id, user_key(user_id)) WHERE pinned;
ALTER INDEX memories_pinned ALTER COLUMN 2 SET STATISTICS 0;

-- Whether a legal hold covers a session: its agent, its project, or one of its memories.
CREATE FUNCTION session_is_held(agent bytea, project bytea, owner text, key text) RETURNS boolean
LANGUAGE sql STABLE
RETURN EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL)
   AND (is_held(NULL, agent, project)
        OR EXISTS (SELECT FROM memories m
                   WHERE m.sequence = key AND user_key(m.user_id) = user_key(owner) AND m.agent_id = agent
                     AND is_held(m.id, m.agent_id, m.project_id)));
