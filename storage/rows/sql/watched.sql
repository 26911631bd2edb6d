-- The memories that watches with removals have been told of. A row without a version is a notice.

-- name: held
-- The memories that a watcher has, with their expiries.
SELECT w.memory_id, (SELECT m.expires_at FROM memories m WHERE m.id = w.memory_id) AS expires_at
FROM watched_memories w WHERE w.subscription = :feed AND w.version IS NOT NULL;

-- name: outdated
-- The memories of a watcher that have changed or are gone, and those that it has lost and may have again.
SELECT w.memory_id FROM watched_memories w
WHERE w.subscription = :feed
  AND w.version IS DISTINCT FROM (SELECT m.hlc FROM live_rows m WHERE m.id = w.memory_id AND {is_watchable})
ORDER BY w.number;

-- name: untold
-- The memories that were stored or changed since a time and that a watcher has never had, oldest first.
SELECT m.id FROM live_rows m
WHERE (m.project_id = :project::bytea OR (:project::bytea IS NULL AND m.project_id IS NULL))
  AND m.updated_at >= :since AND {is_watchable}
  AND NOT EXISTS (SELECT FROM watched_memories w WHERE w.subscription = :feed AND w.memory_id = m.id)
ORDER BY m.updated_at, m.hlc;

-- name: compare
-- For each of these memories, the version that a watcher has and the one that it should have.
SELECT g.id, w.memory_id IS NOT NULL AS was_told, w.version AS told, due.hlc AS current, due.expires_at, due.updated_at
FROM unnest((SELECT :ids::bytea[])) WITH ORDINALITY AS g (id, place)
LEFT JOIN LATERAL (
    SELECT memory_id, version FROM watched_memories WHERE subscription = :feed AND memory_id = g.id OFFSET 0) w ON true
LEFT JOIN LATERAL (
    SELECT m.hlc, m.expires_at, m.updated_at FROM live_rows m WHERE m.id = g.id AND {is_watchable} OFFSET 0) due ON true
ORDER BY g.place;

-- name: among
-- Those of the memories that a watcher has been told of.
SELECT memory_id FROM watched_memories WHERE subscription = :feed AND memory_id = ANY (:ids::bytea[]);

-- name: tell
-- Give the news about each memory the next number of the subscription, unless that is gone.
WITH counted AS (
    UPDATE subscriptions SET delivered = delivered + cardinality(:ids::bytea[]) WHERE id = :feed
    RETURNING delivered - cardinality(:ids::bytea[]) AS before
)
INSERT INTO watched_memories (subscription, memory_id, number, version, at)
SELECT :feed, g.id, counted.before + g.place, g.version, :now
FROM counted, unnest(:ids::bytea[], :versions::bigint[]) WITH ORDINALITY AS g (id, version, place)
ON CONFLICT (subscription, memory_id) DO UPDATE SET number = excluded.number, version = excluded.version, at = excluded.at;

-- name: before_purged
-- The deliveries whose numbers are below that of a purged notice.
SELECT w.memory_id, w.version FROM watched_memories w
WHERE w.subscription = :feed AND w.version IS NOT NULL
  AND w.number < (SELECT purged_number FROM subscriptions WHERE id = :feed)
ORDER BY w.number;

-- name: news
-- The rows after a number, each with its memory if that is still in this version and readable. The page ends with the
-- row whose content exceeds `room` bytes in total.
WITH page AS MATERIALIZED (
    SELECT number, memory_id, version FROM watched_memories
    WHERE subscription = :feed AND number > :after
    ORDER BY number LIMIT :limit
), {sized_page}
SELECT s.number, s.memory_id, s.version IS NULL AS is_notice, m.* FROM sized s
LEFT JOIN live_rows m ON m.id = s.memory_id AND m.hlc = s.version AND {is_readable}
WHERE s.before <= :room
ORDER BY s.number;

-- name: head
-- The newest number of a subscription, and whether notices after a position were purged. No row unless it has issued that.
SELECT delivered, (:position::bigint > 0 AND purged_number > :position::bigint)::integer AS missed
FROM subscriptions f WHERE id = :feed AND {has_issued};

-- name: purge
-- Delete old notices, and the rows of subscriptions that are gone.
DELETE FROM watched_memories WHERE (subscription, memory_id) IN (
    SELECT subscription, memory_id FROM watched_memories w
    WHERE (version IS NULL AND at < :before) OR NOT EXISTS (SELECT FROM subscriptions s WHERE s.id = w.subscription)
    LIMIT :limit FOR UPDATE SKIP LOCKED)
RETURNING subscription, number, at;
