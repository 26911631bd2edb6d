-- Memories that an agent stored before it was in a project.

-- name: shareable
-- Those that may move into the project, by id: current, global, general statements. Conversations, items,
-- summaries and the knowledge graph stay, and so do its sources, since erasing the project would miss what
-- was derived from them. So does a memory that the agent has stored in the project again.
SELECT m.id FROM live_rows m
WHERE m.agent_id = :agent_id AND m.project_id IS NULL AND m.kind = 'cell' AND m.visibility = 'global'
  AND m.user_id IS NULL AND m.superseded_by IS NULL AND (m.expires_at IS NULL OR m.expires_at > :now)
  AND coalesce(m.source_type, '') NOT IN ('turn', 'session-summary', 'store-item', 'ontology', 'consolidation')
  AND (:ids::bytea[] IS NULL OR m.id = ANY (:ids::bytea[]))
  AND EXISTS (SELECT FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model)
  AND NOT EXISTS (SELECT FROM derived_memories d WHERE d.source_id = m.id)
  AND NOT EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = m.id)
  AND NOT EXISTS (SELECT FROM ontology_proposals p WHERE p.memory_ids && ARRAY[m.id::bytea])
  AND NOT EXISTS (SELECT FROM memories o WHERE (o.agent_id, o.project_id) = (m.agent_id, :project_id::bytea)
                  AND o.deleted_at IS NULL AND o.content_hash = m.content_hash)
  AND NOT EXISTS (SELECT FROM memories o WHERE (o.agent_id, o.project_id) = (m.agent_id, :project_id::bytea)
                  AND o.deleted_at IS NULL AND o.source_id = m.source_id)
  AND NOT EXISTS (SELECT FROM memories o WHERE (o.agent_id, o.project_id) = (m.agent_id, :project_id::bytea)
                  AND o.deleted_at IS NULL AND o.idempotency_key = m.idempotency_key)
ORDER BY m.id;

-- name: move
-- Put memories in a project, with the rows by which an erasure of the project finds their data.
WITH events AS (
    UPDATE memory_history SET project_id = :project_id::bytea WHERE memory_id = ANY (:ids::bytea[])
), vectors AS (
    UPDATE embeddings SET project_id = :project_id::bytea, cluster_id = NULL WHERE memory_id = ANY (:ids::bytea[])
), jobs AS (
    UPDATE memory_jobs SET project_id = :project_id::bytea WHERE memory_id = ANY (:ids::bytea[])
)
UPDATE memories SET project_id = :project_id::bytea, project_epoch = :epoch WHERE id = ANY (:ids::bytea[]);

-- name: in_project
-- The memories of a project up to an epoch.
SELECT id FROM memories WHERE project_id = :project_id AND project_epoch <= :epoch ORDER BY id;

-- name: writers
-- Those of the agents that have stored a memory.
SELECT a.id FROM unnest(:agents::bytea[]) AS a (id)
WHERE EXISTS (SELECT FROM memories m WHERE m.agent_id = a.id AND m.kind = 'cell' AND m.deleted_at IS NULL);

-- name: left_by_erasure
-- The projects of the erased agents whose home was this node.
SELECT DISTINCT unnest(projects) AS id FROM fences WHERE scope_kind = 'agent' AND home = :node_id;
