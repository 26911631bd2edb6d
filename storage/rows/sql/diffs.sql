-- A diff is one signed version of a memory. Its walk forwards it from peer to peer; `seen` has the
-- state of each walk at this node. An expired diff of a copy is kept, with an infinite `drop_after`:
-- only its agent could sign it again.

-- name: insert_diff
-- Store a signed diff; no row when it exists.
INSERT INTO diffs (diff_id, kind, project_id, agent_id, agent_epoch, project_epoch, memory_id,
                   origin_node, hlc, model, q8, body, sig, expires_at, drop_after)
VALUES (:diff_id, :kind, :project_id, :agent_id, :agent_epoch, :project_epoch, :memory_id,
        :origin_node, :hlc, :model, :q8, :body, :sig, :expires_at, :drop_after)
ON CONFLICT (diff_id) DO NOTHING
RETURNING diff_id;

-- name: by_ids
-- Signed diffs by id.
SELECT diff_id, kind, project_id, agent_id, agent_epoch, project_epoch, memory_id, hlc, model, q8, body, sig, expires_at
FROM diffs WHERE diff_id = ANY (:ids::bytea[]);

-- name: of_versions
-- A diff of each given version of a memory.
SELECT g.memory_id, d.diff_id FROM unnest(:ids::bytea[], :versions::bigint[]) AS g (memory_id, version),
LATERAL (SELECT diff_id FROM diffs WHERE memory_id = g.memory_id AND hlc = g.version LIMIT 1) d;

-- name: of_other_models
-- Memories of this node, after an id, whose current version is signed only with a vector of another model.
SELECT m.*, e.vector, EXISTS (SELECT FROM diffs d WHERE d.memory_id = m.id AND d.kind = 'revise') AS is_revision
FROM live_rows m JOIN embeddings e ON e.memory_id = m.id AND e.model = :model
WHERE m.id IN (SELECT memory_id FROM diffs WHERE origin_node = :node_id AND model <> :model)
  AND m.origin_node = :node_id AND memory_shared(m, m.project_id, :now) AND m.id::bytea > :after::bytea
  AND NOT EXISTS (SELECT FROM diffs d WHERE d.memory_id = m.id AND d.model = :model)
ORDER BY m.id LIMIT :limit;

-- name: purge_other_models
-- Delete the diffs of memories that have a vector of another model.
DELETE FROM diffs WHERE memory_id = ANY (:ids::bytea[]) AND model <> :model;

-- name: known
-- Those of the given diffs that are stored here or were refused permanently.
SELECT diff_id FROM diffs WHERE diff_id = ANY (:ids::bytea[])
UNION
SELECT diff_id FROM seen WHERE diff_id = ANY (:ids::bytea[]) AND outcome LIKE 'refused:%';

-- name: without_walk
-- Unexpired diffs of this node since a timestamp whose walk has not started, oldest first.
SELECT d.diff_id, d.agent_id, d.project_id, d.expires_at FROM diffs d
WHERE d.project_id = ANY (:projects::bytea[]) AND d.hlc >= :since
  AND d.origin_node = :node_id AND d.expires_at > :now
  AND NOT EXISTS (SELECT FROM seen s WHERE s.diff_id = d.diff_id OFFSET 0)
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = d.memory_id OFFSET 0)
ORDER BY d.hlc LIMIT :limit;

-- name: lock_versions
-- The versions of memories, locked in id order.
SELECT id, hlc FROM memories WHERE id = ANY (:ids::bytea[]) ORDER BY id FOR UPDATE;

-- name: purge_of_memories
-- Delete the diffs of memories; a diff contains the text.
DELETE FROM diffs WHERE memory_id = ANY (:ids::bytea[]) RETURNING diff_id;

-- name: purge_older
-- Delete the diffs of versions of a memory before a timestamp.
DELETE FROM diffs WHERE memory_id = :memory_id AND hlc < :version;

-- name: seen
-- The states of walks.
SELECT diff_id, first_hlc, energy_in, energy_out, fanout, sent, senders, outcome
FROM seen WHERE diff_id = ANY (:ids::bytea[]);

-- name: senders_of_memory
-- Peers that sent the diffs of these memories here.
SELECT DISTINCT d.memory_id, s.sender
FROM diffs d JOIN seen n ON n.diff_id = d.diff_id, unnest(n.senders) AS s (sender)
WHERE d.memory_id = ANY (:ids::bytea[]);
