-- name: agent_vectors
-- Vectors of general memories that an agent wrote on this node, newest first.
SELECT e.vector FROM memories m CROSS JOIN LATERAL (
    SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0
) e
WHERE m.agent_id = :agent_id AND m.kind = 'cell' AND m.deleted_at IS NULL
  AND m.origin_node = :origin AND is_general(m.user_id)
ORDER BY m.created_at DESC LIMIT :limit;

-- name: announced_vectors
-- Vectors of memories that an agent wrote on this node and shares in a project, newest first.
SELECT e.vector FROM live_rows m CROSS JOIN LATERAL (
    SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0
) e
WHERE m.agent_id = :agent_id AND m.kind = 'cell' AND m.origin_node = :origin
  AND memory_announced(m, :project_id, :now)
ORDER BY m.created_at DESC LIMIT :limit;

-- name: sample_vectors
-- Vectors of memories shared in a project, in id order, which is random.
SELECT e.vector FROM embeddings e JOIN live_rows m ON m.id = e.memory_id
WHERE e.project_id = :project_id AND e.model = :model AND memory_announced(m, :project_id, :now)
ORDER BY e.memory_id LIMIT :limit;
