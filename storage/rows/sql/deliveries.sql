-- Deliveries record memories sent to peers and local agents; holders are peers with a copy. A diff
-- is one signed version of a memory.

-- name: insert_for_peers
-- Append deliveries to peers; no row for a second `intent` of the same diff and recipient.
INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, status, at)
SELECT diff_id, memory_id, project_id, 'peer', peer, status, :at
FROM unnest(:diff_ids::bytea[], :memory_ids::bytea[], :project_ids::bytea[], :peers::bytea[], :statuses::text[])
    AS g (diff_id, memory_id, project_id, peer, status)
ON CONFLICT (diff_id, recipient_kind, recipient) WHERE status = 'intent' DO NOTHING;

-- name: last_to_peers
-- The newest delivery of each given diff to its peer, with the version of a diff that was served.
SELECT g.diff_id, l.memory_id, l.project_id, g.peer, l.status,
       CASE WHEN l.status = 'served' THEN (SELECT d.hlc FROM diffs d WHERE d.diff_id = g.diff_id) END AS version
FROM unnest(:diff_ids::bytea[], :peers::bytea[]) AS g (diff_id, peer),
LATERAL (SELECT * FROM (SELECT memory_id, project_id, status, recipient, seq FROM deliveries
                        WHERE diff_id = g.diff_id OFFSET 0) of_diff
         WHERE recipient = g.peer ORDER BY seq DESC LIMIT 1) l;

-- name: upsert_holder
-- Record that a peer has or may have a copy; `stored` is not lowered to `possible`.
INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state)
VALUES (:memory_id, :peer_id, :project_id, :agent_id, :state)
ON CONFLICT (memory_id, peer_id) DO UPDATE
    SET state = CASE WHEN holders.state = 'stored' AND excluded.state = 'possible' THEN holders.state
                     ELSE excluded.state END;

-- name: upsert_possible_holders
-- Record that peers may have copies; `stored` is not lowered.
INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state)
SELECT DISTINCT ON (memory_id, peer_id) memory_id, peer_id, project_id, agent_id, 'possible'
FROM unnest(:memory_ids::bytea[], :peers::bytea[], :project_ids::bytea[], :agent_ids::bytea[])
    AS g (memory_id, peer_id, project_id, agent_id)
ON CONFLICT (memory_id, peer_id) DO UPDATE SET state = 'possible' WHERE holders.state <> 'stored';

-- name: set_holder_states
-- Set the states of copies as their peers reported them. `none` does not replace `stored`: a peer
-- that refused a new version still has the old one.
UPDATE holders h SET state = g.state
FROM unnest(:memory_ids::bytea[], :peers::bytea[], :states::text[]) AS g (memory_id, peer_id, state)
WHERE h.memory_id = ANY (:memory_ids::bytea[]) AND h.memory_id = g.memory_id AND h.peer_id = g.peer_id
  AND (g.state <> 'none' OR h.state <> 'stored');

-- name: holders_of
-- Peers that have or may have copies of these memories.
SELECT memory_id, peer_id, agent_id, state FROM holders WHERE memory_id = ANY (:ids::bytea[]);

-- name: count_holders
-- The number of holder rows.
SELECT count(*) FROM holders;

-- name: deliveries_of
-- The deliveries of a memory to peers and agents, newest first.
SELECT diff_id, recipient_kind = 'agent' AS to_agent,
       coalesce((SELECT s.agent_id FROM subscriptions s WHERE s.id = d.recipient), recipient) AS recipient, status, at
FROM deliveries d
WHERE memory_id = :memory_id ORDER BY seq DESC LIMIT :limit;
