-- name: progress
-- The re-embedding that is running.
SELECT old_model, new_model, total, started_at FROM reembeddings;

-- name: begin
-- Start a re-embedding, in place of an unfinished one.
INSERT INTO reembeddings (singleton, old_model, new_model, total, started_at)
VALUES (true, :old_model, :new_model, :total, :now)
ON CONFLICT (singleton) DO UPDATE SET old_model = excluded.old_model, new_model = excluded.new_model,
    total = excluded.total, started_at = excluded.started_at;

-- name: finish
-- End the re-embedding.
DELETE FROM reembeddings;

-- name: models
-- The number of vectors of each model.
SELECT model, count(*) AS n FROM embeddings GROUP BY model ORDER BY model;

-- name: remaining
-- The number and total length of memories with a vector of the old model and none of the new. Those
-- of an unfinished erasure are left out.
SELECT count(*) AS rows, coalesce(sum(length(m.content)), 0) AS characters
FROM embeddings e JOIN memories m ON m.id = e.memory_id
WHERE e.model = :old_model
  AND NOT EXISTS (SELECT FROM embeddings n WHERE n.memory_id = e.memory_id AND n.model = :new_model)
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.cause = 'erase')
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);

-- name: page
-- The memories that `remaining` counts, after an id.
SELECT m.id, m.content FROM embeddings e JOIN memories m ON m.id = e.memory_id
WHERE e.model = :old_model AND e.memory_id > :after
  AND NOT EXISTS (SELECT FROM embeddings n WHERE n.memory_id = e.memory_id AND n.model = :new_model)
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.cause = 'erase')
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch)
ORDER BY e.memory_id LIMIT :limit;

-- name: insert_vector
-- Insert the new vector of a memory, if the memory still exists.
INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector)
SELECT m.id, m.agent_id, m.project_id, :model, :vector FROM memories m WHERE m.id = :id
ON CONFLICT DO NOTHING;

-- name: delete_model
-- Delete all vectors of a model.
DELETE FROM embeddings WHERE model = :model;

-- name: delete_clusters
-- Delete all clusters; they are rebuilt from the vectors of the new model.
DELETE FROM clusters;

-- name: delete_summaries
-- Delete the summaries of all clusters.
DELETE FROM memories WHERE id IN (SELECT aggregate_id FROM clusters WHERE aggregate_id IS NOT NULL);
