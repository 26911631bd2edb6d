-- Deliveries record memories sent to peers and local agents; holders are peers with a copy. A diff
-- is one signed version of a memory.

-- name: record_served
-- Record that a peer is about to be sent diffs outside a walk, and may then hold their memories.
WITH served AS MATERIALIZED (
    SELECT * FROM unnest((SELECT :diff_ids::bytea[]), (SELECT :memory_ids::bytea[]), (SELECT :project_ids::bytea[]),
                         (SELECT :agent_ids::bytea[])) AS g (diff_id, memory_id, project_id, agent_id)
), delivered AS (
    INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, status, at)
    SELECT diff_id, memory_id, project_id, 'peer', :peer::bytea, 'served', :at FROM served
)
INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state)
SELECT DISTINCT ON (memory_id) memory_id, :peer::bytea, project_id, agent_id, 'possible' FROM served
ON CONFLICT (memory_id, peer_id) DO UPDATE SET state = 'possible' WHERE holders.state <> 'stored';

-- name: record_answers
-- Append the answers of peers, and set the states of their copies.
WITH answers AS (
    INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, status, at)
    SELECT diff_id, memory_id, project_id, 'peer', peer, status, :at
    FROM unnest((SELECT :diff_ids::bytea[]), (SELECT :answered_ids::bytea[]), (SELECT :project_ids::bytea[]),
                (SELECT :senders::bytea[]), (SELECT :statuses::text[])) AS g (diff_id, memory_id, project_id, peer, status)
)
{set_holder_states};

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

-- name: set_holder_states
-- Set the states of copies as their peers reported them.
{set_holder_states};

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
