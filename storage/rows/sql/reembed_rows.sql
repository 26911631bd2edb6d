-- name: progress
-- The re-embedding that is running.
SELECT old_model, new_model, total, started_at, settings, abandoned FROM reembeddings;

-- name: begin
-- Start a re-embedding, in place of an unfinished one.
INSERT INTO reembeddings (singleton, old_model, new_model, total, started_at, settings)
VALUES (true, :old_model, :new_model, :total, :now, :settings)
ON CONFLICT (singleton) DO UPDATE SET old_model = excluded.old_model, new_model = excluded.new_model,
    total = excluded.total, started_at = excluded.started_at, settings = excluded.settings, abandoned = false;

-- name: abandon
-- Give up the re-embedding that is running.
UPDATE reembeddings SET abandoned = true WHERE NOT abandoned RETURNING new_model;

-- name: exchange
-- Make the new model the one in use, and give up the other.
UPDATE reembeddings SET old_model = new_model, new_model = old_model, abandoned = true;

-- name: discard
-- Delete the next vectors of a model, after an id; returns the last id.
WITH page AS MATERIALIZED (
    SELECT memory_id FROM embeddings WHERE memory_id > :after AND coalesce(model = :model, false)
    ORDER BY memory_id LIMIT :limit
), deleted AS (
    DELETE FROM embeddings
    WHERE memory_id = ANY (ARRAY(SELECT memory_id FROM page)) AND coalesce(model = :model, false)
)
SELECT memory_id FROM page ORDER BY memory_id DESC LIMIT 1;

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
FROM (SELECT memory_id FROM embeddings GROUP BY memory_id
      HAVING bool_or(model = :old_model) AND NOT bool_or(model = :new_model)) e
JOIN memories m ON m.id = e.memory_id
WHERE NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id AND t.cause = 'erase')
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s
                  WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);

-- name: page
-- The memories that `remaining` counts, after an id. One scan of the key finds them: the planner's
-- statistics lack the new model, so a join of both models' rows could take quadratic time.
SELECT m.id, m.content
FROM (SELECT memory_id FROM embeddings WHERE memory_id > :after GROUP BY memory_id
      HAVING bool_or(model = :old_model) AND NOT bool_or(model = :new_model) ORDER BY memory_id) e
CROSS JOIN LATERAL (
    SELECT m.id, m.content FROM memories m
    WHERE m.id = e.memory_id
      AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id AND t.cause = 'erase')
      AND NOT EXISTS (SELECT FROM scopes s
                      WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
      AND NOT EXISTS (SELECT FROM scopes s
                      WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch)
    OFFSET 0
) m
ORDER BY e.memory_id LIMIT :limit;

-- name: walk_the_key
-- Plan this transaction's queries along the primary key, so that a page costs no scan of the table.
SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
       set_config('enable_hashagg', 'off', true), set_config('jit', 'off', true);

-- name: vacuum
-- Let `page` read only the index, so that the last pass is short. Without effect unless the role
-- owns the table.
VACUUM (ANALYZE, SKIP_LOCKED, INDEX_CLEANUP OFF, TRUNCATE OFF) embeddings;

-- name: insert_vectors
-- Insert new vectors for the memories that still have these texts and a vector of the old model.
-- The locks make a later edit or deletion wait, so that its trigger sees the new vector. A memory
-- that is being changed is skipped rather than waited for, which could deadlock.
INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector)
SELECT m.id, m.agent_id, m.project_id, :new_model, g.vector
FROM unnest(:ids::bytea[], :texts::text[], :vectors::halfvec[]) AS g (id, content, vector)
CROSS JOIN LATERAL (
    SELECT m.id, m.agent_id, m.project_id FROM memories m JOIN embeddings e ON e.memory_id = m.id
    WHERE m.id = g.id AND m.content = g.content AND e.memory_id = g.id AND e.model = :old_model
    FOR SHARE SKIP LOCKED
) m
ON CONFLICT DO NOTHING
RETURNING memory_id;

-- name: stamp
-- Make the cold index read these memories again.
UPDATE memories SET changed = pg_current_xact_id() WHERE id = ANY (:ids::bytea[]);

-- name: delete_model
-- Delete all vectors of a model.
DELETE FROM embeddings WHERE model = :model;

-- name: delete_clusters
-- Delete all clusters; they are rebuilt from the vectors of the new model.
DELETE FROM clusters;

-- name: delete_summaries
-- Delete the summaries of all clusters.
DELETE FROM memories WHERE id IN (SELECT aggregate_id FROM clusters WHERE aggregate_id IS NOT NULL);
