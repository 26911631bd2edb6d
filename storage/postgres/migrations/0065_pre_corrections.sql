-- A memory may correct those of other agents in its project. `corrects` travels with it, signed.
-- Each node derives `superseded_by` of the corrected memories from that, and marks them `corrected`:
-- unlike memories that their own agent replaced, they stay shared and can become current again.
ALTER TABLE memories ADD COLUMN corrects bytea[], ADD COLUMN corrected boolean NOT NULL DEFAULT false;
ALTER TABLE memories ALTER COLUMN corrects SET STATISTICS 0;
CREATE INDEX memories_corrects ON memories USING gin (corrects) WITH (fastupdate = off) WHERE corrects IS NOT NULL;
CREATE INDEX memories_corrections ON memories (id) WHERE corrected OR corrects IS NOT NULL;
ALTER TYPE new_memory ADD ATTRIBUTE corrects bytea[];

CREATE OR REPLACE VIEW memory_rows AS
SELECT m.id, m.kind, m.agent_id, m.project_id, m.scope_label, coalesce(m.original, m.content) AS content,
       m.normalized_content, m.content_hash, m.hash_version, m.type, m.tags, m.who, m.importance, m.pinned,
       m.visibility, m.source_type, m.source_id, m.idempotency_key, m.seen_count, m.superseded_by, m.expires_at,
       m.deleted_at, m.announced_at,
       coalesce((SELECT a.n FROM memory_accesses a WHERE a.memory_id = m.id), 0) AS access_count,
       m.created_at, m.updated_at, m.updated_by, m.origin_node, m.agent_epoch, m.project_epoch, m.hlc, m.first_hlc,
       CASE WHEN m.original IS NOT NULL THEN m.content END AS storage_form, m.metadata, m.sequence, m.position,
       coalesce(m.source_visibility, m.visibility) AS source_visibility, m.superseded_at, m.dated, m.restated_at,
       m.user_id, m.corrects, m.corrected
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
       m.user_id, m.corrects, m.corrected
FROM memories m LEFT JOIN memory_accesses a ON a.memory_id = m.id
WHERE m.deleted_at IS NULL
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);

CREATE OR REPLACE FUNCTION memory_shared(m live_rows, project bytea, now timestamptz) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT m.project_id = project AND m.visibility = 'global' AND (m.superseded_by IS NULL OR m.corrected)
       AND (m.expires_at IS NULL OR m.expires_at > now)
$$;

-- Readers name the nodes of hits, so they follow the members' records.
CREATE TRIGGER member_records_noted AFTER INSERT OR UPDATE ON node_state
FOR EACH ROW WHEN (starts_with(NEW.key, 'member:')) EXECUTE FUNCTION note_topic('access');
