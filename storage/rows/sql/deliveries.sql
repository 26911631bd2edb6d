-- Deliveries record memories sent to peers and local agents; holders are peers with a copy. A diff
-- is one signed version of a memory.

-- name: insert_delivery
-- Append a delivery; no row for a second `intent` of the same diff and recipient.
INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, number, status, at)
VALUES (:diff_id, :memory_id, :project_id, :recipient_kind, :recipient, :number, :status, :at)
ON CONFLICT (diff_id, recipient_kind, recipient) WHERE status = 'intent' DO NOTHING
RETURNING seq;

-- name: last_to_peer
-- The newest delivery of a diff to a peer.
SELECT memory_id, project_id, status, (SELECT hlc FROM diffs WHERE diff_id = :diff_id) AS version FROM deliveries
WHERE diff_id = :diff_id AND recipient = :recipient ORDER BY seq DESC LIMIT 1;

-- name: lock_recipient
-- Serialise deliveries to one agent, so that `number` becomes visible in ascending order.
SELECT pg_advisory_xact_lock(hashtextextended(encode(:recipient, 'hex'), 7));

-- name: was_delivered
-- Whether a memory was delivered to an agent before.
SELECT EXISTS (SELECT FROM deliveries WHERE memory_id = :memory_id
               AND recipient_kind = 'agent' AND recipient = :recipient);

-- name: next_number
-- The number of the next delivery to an agent of this node.
UPDATE agents SET delivered = delivered + 1 WHERE agent_id = :agent_id RETURNING delivered;

-- name: last_number
-- The number of the newest delivery to an agent of this node, also when its row was removed.
SELECT delivered FROM agents WHERE agent_id = :agent_id;

-- name: delivered
-- Deliveries to an agent after a number, with the memory where the agent may see it now. The page
-- ends with the row whose content exceeds `room` bytes in total.
WITH page AS MATERIALIZED (
    SELECT number, memory_id FROM deliveries
    WHERE recipient = :recipient AND number > :after
    ORDER BY number LIMIT :limit
), sized AS MATERIALIZED (
    SELECT p.number, p.memory_id, coalesce(sum(octet_length(coalesce(m.original, m.content))) OVER (
               ORDER BY p.number ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0) AS before
    FROM page p LEFT JOIN memories m ON m.id = p.memory_id
)
SELECT s.number, m.* FROM sized s
LEFT JOIN live_rows m ON m.id = s.memory_id
     AND memory_visible(m, :reader, :policy, :group, :projects, :project, :confined, :user_id, :general,
                        :all_users, :now, :with_superseded)
WHERE s.before <= :room
ORDER BY s.number;

-- name: upsert_holder
-- Record that a peer has or may have a copy; `stored` is not lowered to `possible`.
INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state)
VALUES (:memory_id, :peer_id, :project_id, :agent_id, :state)
ON CONFLICT (memory_id, peer_id) DO UPDATE
    SET state = CASE WHEN holders.state = 'stored' AND excluded.state = 'possible' THEN holders.state
                     ELSE excluded.state END;

-- name: set_holder_state
-- Set the state of a copy as the peer reported it. `none` does not replace `stored`: a peer that
-- refused a new version still has the old one.
UPDATE holders SET state = :state
WHERE memory_id = :memory_id AND peer_id = :peer_id AND (:state <> 'none' OR state <> 'stored');

-- name: holders_of
-- Peers that have or may have copies of these memories.
SELECT memory_id, peer_id, agent_id, state FROM holders WHERE memory_id = ANY (:ids::bytea[]);

-- name: count_holders
-- The number of holder rows.
SELECT count(*) FROM holders;

-- name: deliveries_of
-- The deliveries of a memory to peers and agents, newest first.
SELECT diff_id, recipient_kind = 'agent' AS to_agent, recipient, status, at FROM deliveries
WHERE memory_id = :memory_id ORDER BY seq DESC LIMIT :limit;
