-- The planner assumes that each tombstone matches a memory, although almost none does. Once there
-- are more tombstones than memories, it expects one live row and chooses joins that take quadratic
-- time. The redundant `<=` changes no result, but the planner credits it with a selectivity of a
-- third, so it expects at least two thirds of the rows to have no tombstone.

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
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);
