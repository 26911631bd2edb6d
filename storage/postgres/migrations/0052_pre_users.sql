-- Memories, and what is derived from them, can belong to an end user. NULL means none: the row is general.
-- User ids identify people, so the planner keeps no samples of them.

ALTER TABLE memories ADD COLUMN user_id text CHECK (octet_length(user_id) BETWEEN 1 AND 256);
ALTER TABLE memories ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE memory_history ADD COLUMN user_id text CHECK (octet_length(user_id) BETWEEN 1 AND 256);
ALTER TABLE memory_history ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE graphs ADD COLUMN user_id text CHECK (octet_length(user_id) BETWEEN 1 AND 256);
ALTER TABLE graphs ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE recall_log ADD COLUMN user_id text CHECK (octet_length(user_id) BETWEEN 1 AND 256);
ALTER TABLE recall_log ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE a2a_tasks ADD COLUMN user_id text CHECK (octet_length(user_id) BETWEEN 1 AND 256);
ALTER TABLE a2a_tasks ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE issued_tokens ADD COLUMN user_id text CHECK (octet_length(user_id) BETWEEN 1 AND 256);
ALTER TABLE issued_tokens ALTER COLUMN user_id SET STATISTICS 0;
ALTER TYPE new_memory ADD ATTRIBUTE user_id text;

-- `user_id IS NULL` in a form whose share of the rows the planner can learn without samples of the ids.
CREATE FUNCTION is_general(user_id text) RETURNS boolean
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT num_nonnulls(user_id) < 1
$$;

CREATE STATISTICS memories_with_user ON (num_nonnulls(user_id)) FROM memories;

-- A user in unique indexes: short enough to fit beside four labels, and never NULL, so that `=` finds it.
CREATE FUNCTION user_key(user_id text) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT coalesce(sha256(decode(replace(user_id, '\', '\\'), 'escape')), ''::bytea)
$$;

-- The twin of `UserView.includes`.
CREATE FUNCTION user_visible(owner text, reader_user text, general boolean, all_users boolean) RETURNS boolean
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT owner = reader_user OR (general AND is_general(owner)) OR (all_users AND (general OR owner IS NOT NULL))
$$;

CREATE INDEX memories_user ON memories (user_id, created_at DESC, first_hlc DESC) WHERE user_id IS NOT NULL;
CREATE INDEX memories_general ON memories (agent_id, created_at DESC, first_hlc DESC) WHERE is_general(user_id);
CREATE INDEX memory_history_user ON memory_history (user_id) WHERE user_id IS NOT NULL;
CREATE INDEX graphs_user ON graphs (user_id) WHERE user_id IS NOT NULL;
CREATE INDEX recall_log_user ON recall_log (user_id) WHERE user_id IS NOT NULL;
CREATE INDEX a2a_tasks_user ON a2a_tasks (user_id) WHERE user_id IS NOT NULL;
CREATE INDEX issued_tokens_user ON issued_tokens (user_id) WHERE user_id IS NOT NULL;

-- Duplicates are detected within one user. The user is an early column, since many may have the same text or key.
DROP INDEX memories_text, memories_source, memories_idempotency, memories_items;

CREATE UNIQUE INDEX memories_text ON memories
    (content_hash, user_key(user_id), coalesce(scope_label, ''), metadata_digest(metadata), agent_id, project_id,
     hash_version, visibility, who, source_type, (CASE WHEN dated THEN created_at END), (scope_label IS NULL))
    NULLS NOT DISTINCT
    WHERE kind = 'cell' AND content_hash IS NOT NULL AND source_id IS NULL AND deleted_at IS NULL
      AND visibility <> 'archived' AND (dated OR superseded_by IS NULL);

CREATE UNIQUE INDEX memories_source ON memories
    (source_id, user_key(user_id), agent_id, project_id, scope_label, source_type,
     coalesce(source_visibility, visibility), who, (CASE WHEN content_hash IS NULL THEN id::bytea END))
    NULLS NOT DISTINCT
    WHERE source_id IS NOT NULL AND deleted_at IS NULL AND coalesce(source_visibility, visibility) <> 'archived';

CREATE UNIQUE INDEX memories_idempotency ON memories
    (idempotency_key, user_key(user_id), agent_id, project_id, scope_label) NULLS NOT DISTINCT
    WHERE idempotency_key IS NOT NULL AND deleted_at IS NULL AND visibility <> 'archived';

CREATE UNIQUE INDEX memories_items ON memories
    (agent_id, user_key(user_id), scope_label COLLATE "C", source_id, project_id) NULLS NOT DISTINCT
    WHERE source_type = 'store-item' AND deleted_at IS NULL AND content_hash IS NOT NULL;

DROP INDEX memories_sequence;
CREATE INDEX memories_sequence ON memories (sequence, user_key(user_id), position) WHERE sequence IS NOT NULL;

ALTER TABLE graphs DROP CONSTRAINT graphs_agent_id_project_id_agent_epoch_project_epoch_key;
CREATE UNIQUE INDEX graphs_owner ON graphs (agent_id, user_key(user_id), project_id, agent_epoch, project_epoch)
    NULLS NOT DISTINCT;

ALTER INDEX memories_text ALTER COLUMN 2 SET STATISTICS 0;
ALTER INDEX memories_text ALTER COLUMN 3 SET STATISTICS 0;
ALTER INDEX memories_text ALTER COLUMN 4 SET STATISTICS 0;
ALTER INDEX memories_source ALTER COLUMN 2 SET STATISTICS 0;
ALTER INDEX memories_idempotency ALTER COLUMN 2 SET STATISTICS 0;
ALTER INDEX memories_items ALTER COLUMN 2 SET STATISTICS 0;
ALTER INDEX memories_sequence ALTER COLUMN 2 SET STATISTICS 0;
ALTER INDEX graphs_owner ALTER COLUMN 2 SET STATISTICS 0;

CREATE OR REPLACE VIEW memory_rows AS
SELECT m.id, m.kind, m.agent_id, m.project_id, m.scope_label, coalesce(m.original, m.content) AS content,
       m.normalized_content, m.content_hash, m.hash_version, m.type, m.tags, m.who, m.importance, m.pinned,
       m.visibility, m.source_type, m.source_id, m.idempotency_key, m.seen_count, m.superseded_by, m.expires_at,
       m.deleted_at, m.announced_at,
       coalesce((SELECT a.n FROM memory_accesses a WHERE a.memory_id = m.id), 0) AS access_count,
       m.created_at, m.updated_at, m.updated_by, m.origin_node, m.agent_epoch, m.project_epoch, m.hlc, m.first_hlc,
       CASE WHEN m.original IS NOT NULL THEN m.content END AS storage_form, m.metadata, m.sequence, m.position,
       coalesce(m.source_visibility, m.visibility) AS source_visibility, m.superseded_at, m.dated, m.restated_at,
       m.user_id
FROM memories m;

CREATE OR REPLACE VIEW live_rows AS
SELECT m.id, m.kind, m.agent_id, m.project_id, m.scope_label, coalesce(m.original, m.content) AS content,
       m.normalized_content, m.content_hash, m.hash_version, m.type, m.tags, m.who, m.importance, m.pinned,
       m.visibility, m.source_type, m.source_id, m.idempotency_key, m.seen_count, m.superseded_by, m.expires_at,
       m.deleted_at, m.announced_at,
       coalesce(a.n, 0) AS access_count,
       m.created_at, m.updated_at, m.updated_by, m.origin_node, m.agent_epoch, m.project_epoch, m.hlc, m.first_hlc,
       CASE WHEN m.original IS NOT NULL THEN m.content END AS storage_form, m.metadata, m.sequence, m.position,
       m.superseded_at, m.dated, m.restated_at,
       m.user_id
FROM memories m LEFT JOIN memory_accesses a ON a.memory_id = m.id
WHERE m.deleted_at IS NULL
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);

CREATE OR REPLACE VIEW items AS
SELECT * FROM live_rows
WHERE source_type = 'store-item' AND content_hash IS NOT NULL AND visibility <> 'archived' AND superseded_by IS NULL;

DROP FUNCTION memory_visible;
CREATE FUNCTION memory_visible(
    m live_rows, reader bytea, policy text, reader_group bytea[], reader_projects bytea[], reader_project bytea,
    confined boolean, reader_user text, general boolean, all_users boolean, now timestamptz, with_superseded boolean
) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT user_visible(m.user_id, reader_user, general, all_users)
       AND (m.expires_at IS NULL OR m.expires_at > now)
       AND (with_superseded OR m.superseded_by IS NULL)
       AND m.visibility <> 'archived'
       AND (m.agent_id = reader
            OR (m.visibility = 'global' AND (policy = 'shared'
                OR (policy = 'group' AND m.agent_id = ANY (reader_group)))))
       AND (m.project_id IS NULL OR m.project_id = ANY (reader_projects))
       AND ((m.agent_id = reader AND NOT confined) OR m.project_id IS NOT DISTINCT FROM reader_project)
$$;

-- Whether every member of the project may have a memory. Digests and interest profiles are made of these.
CREATE OR REPLACE FUNCTION memory_announced(m live_rows, project bytea, now timestamptz) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT m.project_id = project AND m.visibility = 'global' AND m.superseded_by IS NULL
       AND (m.expires_at IS NULL OR m.expires_at > now) AND is_general(m.user_id)
$$;

-- The memories of users are in the group without a project, which has no summaries.
DROP FUNCTION cluster_group;
CREATE FUNCTION cluster_group(project_id bytea, visibility text, user_id text) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN visibility = 'global' AND user_id IS NULL THEN project_id END
$$;

-- The user's graphs come first.
DROP FUNCTION open_graphs;
CREATE FUNCTION open_graphs(
    agent bytea, project bytea, projects bytea[], confined boolean, reader_user text, general boolean
) RETURNS integer[]
LANGUAGE sql STABLE PARALLEL SAFE
BEGIN ATOMIC
    SELECT coalesce(array_agg(g.graph_id ORDER BY g.user_id IS NULL, g.graph_id), '{}') FROM graphs g
    WHERE g.agent_id = agent
      AND user_key(g.user_id) = ANY (ARRAY[user_key(reader_user), CASE WHEN general THEN user_key(NULL) END])
      AND (g.user_id IS NOT NULL OR general)
      AND (NOT confined OR g.project_id IS NOT DISTINCT FROM project)
      AND (g.project_id IS NULL OR g.project_id = ANY (projects))
      AND NOT EXISTS (
          SELECT FROM scopes s
          WHERE s.closed_epoch >= CASE s.kind WHEN 'agent' THEN g.agent_epoch ELSE g.project_epoch END
            AND ((s.kind = 'agent' AND s.ext_id = g.agent_id) OR (s.kind = 'project' AND s.ext_id = g.project_id)));
END;
