-- For `node/upgrade/agent_ids.py`, which gives the agents of an earlier version new ids, once.

-- name: delete_foreign_vectors
-- Delete the vectors of memories that other nodes wrote.
DELETE FROM embeddings e USING memories m WHERE m.id = e.memory_id AND m.origin_node <> :node_id;

-- name: delete_foreign_history
-- Delete the events of memories that other nodes wrote.
DELETE FROM memory_history h USING memories m WHERE m.id = h.memory_id AND m.origin_node <> :node_id;

-- name: delete_foreign_memories
-- Delete the memories that other nodes wrote.
DELETE FROM memories WHERE origin_node <> :node_id;

-- name: delete_foreign_tombstones
-- Delete the tombstones of memories that other nodes wrote.
DELETE FROM tombstones WHERE home_node <> :node_id;

-- name: delete_diffs
-- Delete all diffs, the signed announcements of memories.
DELETE FROM diffs;

-- name: delete_holders
-- Delete the records of copies at peers.
DELETE FROM holders;

-- name: delete_marks
-- Delete the cursors of the tombstone sync with peers.
DELETE FROM sync_marks;

-- name: delete_messages
-- Delete the tombstones and fences that are in the outbox.
DELETE FROM outbox WHERE topic IN ('gossip.tombstone', 'gossip.fence');

-- name: clear_signatures
-- Remove the signed records of tombstones.
UPDATE tombstones SET wire = NULL WHERE wire IS NOT NULL;

-- name: erased_agents
-- Agents whose erasure began.
SELECT ext_id FROM scopes WHERE kind = 'agent' AND ext_id IS NOT NULL AND closed_epoch > 0;

-- name: replace_recipients
-- Replace the ids of agents in deliveries, by delete and insert: the rows cannot be updated.
WITH old AS (
    DELETE FROM deliveries d USING unnest(:olds::bytea[], :news::bytea[]) AS ids (old, new)
    WHERE d.recipient_kind = 'agent' AND d.recipient = ids.old
    RETURNING d.seq, d.diff_id, d.memory_id, d.project_id, ids.new, d.status, d.at, d.number
)
INSERT INTO deliveries (seq, diff_id, memory_id, project_id, recipient_kind, recipient, status, at, number)
OVERRIDING SYSTEM VALUE
SELECT seq, diff_id, memory_id, project_id, 'agent', new, status, at, number FROM old;

-- name: replace_tombstones
-- Replace the handles (keyed hashes of the ids) of agents in tombstones; run before
-- `replace_scopes`.
UPDATE tombstones t SET agent_handle = ids.handle
FROM unnest(:olds::bytea[], :handles::bytea[]) AS ids (old, handle), scopes s
WHERE s.kind = 'agent' AND s.ext_id = ids.old AND t.agent_handle = s.handle;

-- name: replace_scopes
-- Replace the ids and handles of agents.
UPDATE scopes s SET ext_id = ids.new, handle = ids.handle
FROM unnest(:olds::bytea[], :news::bytea[], :handles::bytea[]) AS ids (old, new, handle)
WHERE s.kind = 'agent' AND s.ext_id = ids.old;
