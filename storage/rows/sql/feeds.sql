-- A feed is the numbered deliveries to an agent of this node, or to one of its subscriptions.

-- name: lock
-- Lock the counters of feeds, and return those that exist, unless their agent was erased or has
-- moved. An erasure or a move that begins now waits for this transaction.
WITH open AS MATERIALIZED (
    SELECT ext_id FROM scopes
    WHERE kind = 'agent' AND handle = ANY (:handles::bytea[]) AND open_epoch IS NOT NULL AND moved_to IS NULL
    ORDER BY handle FOR SHARE
), of_agents AS MATERIALIZED (
    SELECT agent_id FROM agents WHERE agent_id = ANY (:feeds::bytea[]) AND agent_id IN (SELECT ext_id FROM open)
    ORDER BY agent_id FOR NO KEY UPDATE
), of_subscriptions AS MATERIALIZED (
    SELECT id FROM subscriptions WHERE id = ANY (:feeds::bytea[]) AND agent_id IN (SELECT ext_id FROM open)
    ORDER BY id FOR NO KEY UPDATE
)
SELECT agent_id AS id FROM of_agents UNION ALL SELECT id FROM of_subscriptions;

-- name: append
-- Append deliveries with the next numbers of their feeds. A memory that a feed has had is left out,
-- unless that was before `again_if_before`. The sub-selects let the planner keep one generic plan.
WITH given AS MATERIALIZED (
    SELECT * FROM unnest((SELECT :feeds::bytea[]), (SELECT :diff_ids::bytea[]), (SELECT :memory_ids::bytea[]),
                         (SELECT :project_ids::bytea[]), (SELECT :again_if_before::timestamptz[]))
        WITH ORDINALITY AS g (feed, diff_id, memory_id, project_id, again_if_before, place)
), had AS MATERIALIZED (
    SELECT d.* FROM (SELECT DISTINCT memory_id FROM given) g, LATERAL (
        SELECT memory_id, recipient, at FROM deliveries WHERE memory_id = g.memory_id AND recipient_kind = 'agent' OFFSET 0
    ) d
), due AS MATERIALIZED (
    SELECT g.*, row_number() OVER (PARTITION BY g.feed ORDER BY g.place) AS rank FROM given g
    WHERE g.place NOT IN (SELECT r.place FROM had h JOIN given r ON (r.memory_id, r.feed) = (h.memory_id, h.recipient)
                          WHERE r.again_if_before IS NULL OR h.at >= r.again_if_before)
), counts AS MATERIALIZED (
    SELECT feed, count(*) AS added FROM due GROUP BY feed
), of_agents AS (
    UPDATE agents SET delivered = delivered + c.added FROM counts c WHERE agent_id = c.feed
    RETURNING c.feed, delivered - c.added AS before
), of_subscriptions AS (
    UPDATE subscriptions SET delivered = delivered + c.added FROM counts c WHERE id = c.feed
    RETURNING c.feed, delivered - c.added AS before
)
INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, number, status, at)
SELECT d.diff_id, d.memory_id, d.project_id, 'agent', d.feed, counted.before + d.rank, 'stored', :at
FROM due d JOIN (TABLE of_agents UNION ALL TABLE of_subscriptions) counted USING (feed)
ORDER BY d.place;

-- name: hearers
-- The feeds that have had each of these memories, and the agent that wrote it. Once its deliveries
-- are purged, every feed counts that has lost a delivery from that time or later.
WITH original AS MATERIALIZED (
    SELECT g.id, m.agent_id,
           coalesce(m.announced_at, m.created_at,
                    (SELECT min(w.held_since) FROM withdrawals w WHERE w.memory_id = g.id)) AS held_since,
           ARRAY(SELECT d.recipient::bytea FROM deliveries d WHERE d.memory_id = g.id AND d.recipient_kind = 'agent') AS feeds
    FROM unnest(:ids::bytea[]) AS g (id)
    LEFT JOIN LATERAL (SELECT agent_id, announced_at, created_at FROM memories WHERE id = g.id OFFSET 0) m ON true
)
SELECT o.id, o.agent_id::bytea AS feed FROM original o WHERE o.agent_id IS NOT NULL
UNION
SELECT o.id, unnest(o.feeds) FROM original o
UNION
SELECT o.id, f.id FROM original o JOIN {feed_heads} f ON f.purged_at >= o.held_since WHERE cardinality(o.feeds) = 0;

-- name: having_had
-- The feeds that have a delivery of a memory.
SELECT DISTINCT recipient FROM deliveries WHERE memory_id = :memory_id AND recipient_kind = 'agent';

-- name: head
-- The number of a feed's newest delivery, how many of those after a number were purged, and whether any was skipped.
-- No row unless the feed has issued the position. No delivery has a lost number, or the one that follows those.
SELECT f.delivered, greatest(0, f.purged_number - :after::bigint - (
           SELECT count(*) FROM deliveries d
           WHERE d.recipient = f.id AND d.number > :after::bigint AND d.number <= f.purged_number
       ) - (
           SELECT coalesce(sum(upper(lost) - greatest(lower(lost) - 1, :after::bigint)), 0)::bigint
           FROM unnest(f.lost_numbers) AS lost WHERE upper(lost) BETWEEN :after::bigint AND f.purged_number
       )) AS missed,
       EXISTS (SELECT FROM deliveries d WHERE d.recipient = f.id AND d.passed_over) AS has_passed_over
FROM {feed_heads} f WHERE f.id = :feed::bytea AND {has_issued};

-- name: skip_lost
-- Let the feeds that are below the floor go on from there. The news of a watch with removals is numbered again behind
-- it: in the lost history some had moved to later numbers, so a watcher can be past news that it has never read.
WITH of_agents AS (
    UPDATE agents SET delivered = delivery_floor(),
        lost_numbers = lost_numbers + int8multirange(int8range(delivered, delivery_floor(), '()'))
    WHERE delivered < delivery_floor()
), of_subscriptions AS (
    UPDATE subscriptions s
    SET delivered = delivery_floor() + (SELECT count(*) FROM watched_memories w WHERE w.subscription = s.id),
        lost_numbers = lost_numbers + int8multirange(int8range(delivered, delivery_floor(), '()'))
    WHERE delivered < delivery_floor() RETURNING id
), news AS (
    SELECT subscription, memory_id, row_number() OVER (PARTITION BY subscription ORDER BY number) AS place
    FROM watched_memories WHERE subscription IN (SELECT id FROM of_subscriptions)
)
UPDATE watched_memories w SET number = (SELECT delivery_floor()) + n.place
FROM news n WHERE (w.subscription, w.memory_id) = (n.subscription, n.memory_id);

-- name: delivered
-- Deliveries of a feed after a number, with the memory where the agent may see it now. The page
-- ends with the row whose content exceeds `room` bytes in total.
WITH page AS MATERIALIZED (
    SELECT number, memory_id, passed_over FROM deliveries
    WHERE recipient = :recipient AND number > :after
    ORDER BY number LIMIT :limit
), {sized_page}
SELECT s.number, m.*, m.id IS NULL AND NOT s.passed_over
       AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = s.memory_id AND t.memory_id <= s.memory_id)
       AND NOT EXISTS (SELECT FROM memories o
                       WHERE o.id = s.memory_id AND NOT user_visible(o.user_id, :user_id, :general, :all_users)) AS may_return
FROM sized s LEFT JOIN live_rows m ON m.id = s.memory_id AND {is_readable}
WHERE s.before <= :room
ORDER BY s.number;

-- name: pass_over
-- Note that a reader has skipped deliveries.
UPDATE deliveries SET passed_over = true WHERE recipient = :feed AND number = ANY (:numbers::bigint[]);

-- name: returned
-- Whether a feed has skipped deliveries, and some of their memories that the agent may see again.
SELECT EXISTS (SELECT FROM deliveries WHERE recipient = :feed AND passed_over), ARRAY(
    SELECT d.memory_id::bytea FROM deliveries d
    WHERE d.recipient = :feed AND d.passed_over
      AND EXISTS (SELECT FROM live_rows m WHERE m.id = d.memory_id AND {is_readable} OFFSET 0)
    ORDER BY d.number LIMIT :limit);

-- name: take_passed_over
-- End the notes of skipped deliveries of these memories; returns those that the feed has not had since.
WITH taken AS (
    UPDATE deliveries SET passed_over = false WHERE recipient = :feed AND passed_over AND memory_id = ANY (:ids::bytea[])
    RETURNING memory_id, project_id, number
), newest AS (
    SELECT DISTINCT ON (memory_id) * FROM taken ORDER BY memory_id, number DESC
)
SELECT memory_id, project_id FROM newest n
WHERE NOT EXISTS (SELECT FROM deliveries d WHERE d.memory_id = n.memory_id AND d.recipient = :feed AND d.number > n.number)
ORDER BY number;

-- name: note_purged_of_agents
-- Record the newest purged delivery of each agent. The counters are locked in the order of `lock`.
UPDATE agents SET purged_number = greatest(purged_number, p.number), purged_at = greatest(purged_at, p.at)
FROM (SELECT g.* FROM unnest(:feeds::bytea[], :numbers::bigint[], :times::timestamptz[]) AS g (feed, number, at)
      JOIN agents a ON a.agent_id = g.feed ORDER BY g.feed FOR NO KEY UPDATE OF a) p
WHERE agent_id = p.feed;

-- name: note_purged_of_subscriptions
-- The same for subscriptions.
UPDATE subscriptions SET purged_number = greatest(purged_number, p.number), purged_at = greatest(purged_at, p.at)
FROM (SELECT g.* FROM unnest(:feeds::bytea[], :numbers::bigint[], :times::timestamptz[]) AS g (feed, number, at)
      JOIN subscriptions s ON s.id = g.feed ORDER BY g.feed FOR NO KEY UPDATE OF s) p
WHERE id = p.feed;
