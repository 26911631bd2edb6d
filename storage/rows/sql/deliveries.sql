-- Deliveries record memories sent to peers and local agents; holders are peers with a copy. A diff
-- is one signed version of a memory.

-- name: insert_for_peers
-- Append deliveries to peers; no row for a second `intent` of the same diff and recipient.
INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, status, at)
SELECT diff_id, memory_id, project_id, 'peer', peer, status, :at
FROM unnest(:diff_ids::bytea[], :memory_ids::bytea[], :project_ids::bytea[], :peers::bytea[], :statuses::text[])
    AS g (diff_id, memory_id, project_id, peer, status)
ON CONFLICT (diff_id, recipient_kind, recipient) WHERE status = 'intent' DO NOTHING;

-- name: insert_for_agent
-- Append deliveries to an agent of this node with its next numbers, of the memories that it has not
-- had yet or is to have again.
WITH due AS MATERIALIZED (
    SELECT g.*, row_number() OVER (ORDER BY g.place) AS rank
    FROM unnest(:diff_ids::bytea[], :memory_ids::bytea[], :project_ids::bytea[], :again::boolean[])
        WITH ORDINALITY AS g (diff_id, memory_id, project_id, again, place)
    -- IS NOT DISTINCT FROM keeps the planner from choosing the index of recipients.
    WHERE g.again OR NOT EXISTS (
        SELECT FROM deliveries d
        WHERE d.memory_id = g.memory_id AND d.recipient_kind = 'agent'
          AND d.recipient::bytea IS NOT DISTINCT FROM :agent_id::bytea OFFSET 0)
), counted AS (
    UPDATE agents SET delivered = delivered + (SELECT count(*) FROM due)
    WHERE agent_id = :agent_id::bytea AND EXISTS (SELECT FROM due)
    RETURNING delivered - (SELECT count(*) FROM due) AS before
)
INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, number, status, at)
SELECT diff_id, memory_id, project_id, 'agent', :agent_id::bytea, before + rank, 'stored', :at
FROM due, counted ORDER BY rank;

-- name: last_to_peers
-- The newest delivery of each given diff to its peer, with the version of a diff that was served.
SELECT g.diff_id, l.memory_id, l.project_id, g.peer, l.status,
       CASE WHEN l.status = 'served' THEN (SELECT d.hlc FROM diffs d WHERE d.diff_id = g.diff_id) END AS version
FROM unnest(:diff_ids::bytea[], :peers::bytea[]) AS g (diff_id, peer),
LATERAL (SELECT * FROM (SELECT memory_id, project_id, status, recipient, seq FROM deliveries
                        WHERE diff_id = g.diff_id OFFSET 0) of_diff
         WHERE recipient = g.peer ORDER BY seq DESC LIMIT 1) l;

-- name: lock_recipient
-- Serialise deliveries to one agent, so that `number` becomes visible in ascending order.
SELECT pg_advisory_xact_lock(hashtextextended(encode(:recipient, 'hex'), 7));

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
     AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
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
SELECT diff_id, recipient_kind = 'agent' AS to_agent, recipient, status, at FROM deliveries
WHERE memory_id = :memory_id ORDER BY seq DESC LIMIT :limit;
