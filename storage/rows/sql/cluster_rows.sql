-- Clusters of similar vectors, and their summaries. A cluster is dirty
-- from a change of its members until its centroid is recomputed, otherwise clean.

-- name: cluster_versions
-- Clusters of level 1 without their centroids; `version` changes with every update of the row.
SELECT cluster_id, dirty, xmin::text::bigint AS version FROM clusters
WHERE model = :model AND level = 1 AND project_id IS NOT NULL ORDER BY cluster_id;

-- name: clean_clusters
-- Those of the given clusters that are clean.
SELECT cluster_id, project_id, centroid, size, xmin::text::bigint AS version FROM clusters
WHERE cluster_id = ANY (:ids::bigint[]) AND NOT dirty;

-- name: member_counts
-- Vectors of each cluster, those of deleted memories included.
SELECT cluster_id, count(*) AS n FROM embeddings WHERE model = :model AND cluster_id IS NOT NULL GROUP BY cluster_id;

-- name: unshared
-- Clusters of memories that are not shared, which earlier versions made to route searches.
SELECT cluster_id FROM clusters WHERE project_id IS NULL ORDER BY cluster_id LIMIT :limit;

-- name: mark_dirty_with
-- Mark the clusters of these memories as dirty.
SELECT mark_clusters_dirty(array_agg(DISTINCT cluster_id)) FROM embeddings
WHERE memory_id = ANY ((SELECT :ids::bytea[])::bytea[]) AND cluster_id IS NOT NULL;

-- name: lock_dirty
-- The first dirty clusters, locked.
SELECT cluster_id, level FROM clusters WHERE dirty ORDER BY cluster_id LIMIT :limit FOR NO KEY UPDATE;

-- name: lock_clean
-- Those of the given clusters that exist and are clean, locked.
SELECT cluster_id, xmin::text::bigint AS version FROM clusters
WHERE cluster_id = ANY (:ids::bigint[]) AND NOT dirty
ORDER BY cluster_id FOR NO KEY UPDATE;

-- name: lock_for_delete
-- Clusters to be deleted, locked against inserts of members, which take FOR KEY SHARE.
SELECT cluster_id FROM clusters WHERE cluster_id = ANY (:ids::bigint[]) ORDER BY cluster_id FOR UPDATE;

-- name: computed_since
-- Clean clusters of level 1 whose centroid was computed after a (time, id) cursor, in that order.
SELECT cluster_id, computed_at FROM clusters
WHERE model = :model AND level = 1 AND NOT dirty AND (computed_at, cluster_id) > (:at::timestamptz, :cluster_id::bigint)
ORDER BY computed_at, cluster_id LIMIT :limit;

-- name: mark_dirty
-- Mark clusters and their ancestors dirty and delete their summaries.
SELECT mark_clusters_dirty(:ids::bigint[]);

-- name: unassign_moved
-- Unassign the members whose project or visibility no longer matches their cluster.
WITH moved AS MATERIALIZED (
    SELECT e.memory_id, e.model FROM embeddings e JOIN clusters c ON c.cluster_id = e.cluster_id
    LEFT JOIN LATERAL (
        SELECT m.visibility, m.user_id FROM memories m
        WHERE m.id = e.memory_id AND (m.visibility <> 'global' OR m.user_id IS NOT NULL) OFFSET 0
    ) m ON true
    WHERE e.cluster_id = ANY (:ids::bigint[])
      AND cluster_group(e.project_id, coalesce(m.visibility, 'global'), m.user_id) IS DISTINCT FROM c.project_id::bytea
)
UPDATE embeddings e SET cluster_id = NULL FROM moved s
WHERE e.memory_id = s.memory_id AND e.model = s.model;

-- name: member_vectors
-- The vectors of the live members of clusters, in the binary format. Their order is fixed, so that equal
-- members give equal sums. OFFSET 0 forces an index look-up by id, also with stale statistics.
SELECT e.cluster_id, count(*) AS size, string_agg(halfvec_send(e.vector), ''::bytea ORDER BY e.memory_id) AS vectors
FROM embeddings e
WHERE e.cluster_id = ANY (:ids::bigint[]) AND NOT EXISTS (
    SELECT FROM memories m
    WHERE m.id = e.memory_id AND (m.deleted_at IS NOT NULL OR m.superseded_by IS NOT NULL) OFFSET 0
)
GROUP BY e.cluster_id;

-- name: set_centroid
-- Store the centroid and size of a cluster that was recomputed.
UPDATE clusters SET centroid = :centroid, size = :size, dirty = false, computed_at = :now
WHERE cluster_id = :cluster_id;

-- name: unassign_members
-- Remove all members from clusters.
UPDATE embeddings SET cluster_id = NULL WHERE cluster_id = ANY (:ids::bigint[]);

-- name: detach_children
-- Remove the parent of the clusters below these.
UPDATE clusters SET parent_id = NULL WHERE parent_id = ANY (:ids::bigint[]);

-- name: delete_clusters
-- Delete clusters with their centroids.
DELETE FROM clusters WHERE cluster_id = ANY (:ids::bigint[]);

-- name: unassigned
-- Live shared memories without a cluster, in no order.
SELECT e.memory_id, e.vector, cluster_group(m.project_id, m.visibility, m.user_id) AS project_id
FROM embeddings e JOIN live_rows m ON m.id = e.memory_id
WHERE e.cluster_id IS NULL AND e.model = :model AND m.kind = 'cell'
  AND m.superseded_by IS NULL AND e.project_id IS NOT NULL AND m.visibility = 'global' AND m.user_id IS NULL
LIMIT :limit;

-- name: members
-- Live members of clusters.
SELECT e.cluster_id, e.memory_id, e.vector FROM embeddings e
WHERE e.cluster_id = ANY (:ids::bigint[]) AND NOT EXISTS (
    SELECT FROM memories m
    WHERE m.id = e.memory_id AND (m.deleted_at IS NOT NULL OR m.superseded_by IS NOT NULL) OFFSET 0
)
ORDER BY e.cluster_id, e.memory_id;

-- name: insert_cluster
-- An empty, dirty cluster of level 1.
INSERT INTO clusters (level, model, project_id, size) VALUES (1, :model, :project_id, 0)
RETURNING cluster_id;

-- name: insert_parent
-- A clean cluster of level 2.
INSERT INTO clusters (level, model, project_id, centroid, size, dirty, computed_at)
VALUES (2, :model, :project_id, :centroid, :size, false, :now)
RETURNING cluster_id;

-- name: assign
-- Move to other clusters those of the vectors that are still in the cluster `previous`.
UPDATE embeddings e
SET cluster_id = (:clusters::bigint[])[array_position(:ids::bytea[], e.memory_id::bytea)]
WHERE e.memory_id = ANY (:ids::bytea[]) AND coalesce(e.model = :model, false)
  AND e.cluster_id IS NOT DISTINCT FROM :previous::bigint;

-- name: without_summary
-- Clean clusters of a project with at least `k_min` members and no summary.
SELECT cluster_id, project_id, level, size, centroid, xmin::text::bigint AS version FROM clusters
WHERE model = :model AND project_id IS NOT NULL AND aggregate_id IS NULL AND NOT dirty AND size >= :k_min
ORDER BY cluster_id LIMIT :limit;

-- name: medoid
-- The content of the live member nearest to a centroid, among those that do not expire. The vectors are
-- sorted first, so that usually one memory is read.
SELECT m.content FROM (
    SELECT e.memory_id, -dot_product(e.vector, (SELECT :centroid::vector::halfvec)) AS distance FROM embeddings e
    WHERE e.cluster_id = ANY ((SELECT :ids::bigint[])::bigint[]) ORDER BY distance, e.memory_id OFFSET 0
) e CROSS JOIN LATERAL (SELECT m.* FROM live_rows m WHERE m.id = e.memory_id OFFSET 0) m
WHERE m.superseded_by IS NULL AND m.expires_at IS NULL AND m.visibility = 'global'
  AND m.project_id = :project_id AND m.user_id IS NULL AND {is_searched}
ORDER BY e.distance, e.memory_id LIMIT 1;

-- name: set_summary
-- Set the summary memory of a cluster.
UPDATE clusters SET aggregate_id = :memory_id WHERE cluster_id = :cluster_id;

-- name: children
-- Clusters directly below one.
SELECT cluster_id FROM clusters WHERE parent_id = :cluster_id ORDER BY cluster_id;

-- name: parentless
-- Clusters of level 1 with a summary and no parent.
SELECT cluster_id, project_id, centroid, size, xmin::text::bigint AS version FROM clusters
WHERE model = :model AND level = 1 AND aggregate_id IS NOT NULL AND parent_id IS NULL
ORDER BY cluster_id LIMIT :limit;

-- name: set_parent
-- Put clusters below a parent.
UPDATE clusters SET parent_id = :parent_id WHERE cluster_id = ANY (:ids::bigint[]);

-- name: lock_stable
-- Clean clusters of level 2 with a summary, unchanged since a time, locked.
SELECT cluster_id FROM clusters
WHERE level = 2 AND aggregate_id IS NOT NULL AND NOT dirty AND computed_at < :before
ORDER BY cluster_id LIMIT :limit FOR UPDATE;

-- name: promote_to_beacon
-- Raise clusters to level 3 and their summaries to beacons, the kind of stable summaries.
WITH raised AS (UPDATE clusters SET level = 3 WHERE cluster_id = ANY (:ids::bigint[]) RETURNING aggregate_id)
UPDATE memories m SET kind = 'beacon', updated_at = :now FROM raised WHERE m.id = raised.aggregate_id;

-- name: mark_diffs
-- Mark the diffs of all members of clusters as summarised.
INSERT INTO diff_marks (diff_id, mark)
SELECT d.diff_id, :mark FROM embeddings e, LATERAL (SELECT diff_id FROM diffs WHERE memory_id = e.memory_id OFFSET 0) d
WHERE e.cluster_id = ANY ((SELECT :ids::bigint[])::bigint[])
ON CONFLICT DO NOTHING;
