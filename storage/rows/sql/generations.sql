-- The generations of the database, and the marks by which copies of its rows recognise them.

-- name: add_mark
-- Count a mark in the generation of this server. One that was restored from a dump gets a new id.
WITH dropped AS (
    DELETE FROM generations
    WHERE server <> pg_postmaster_start_time()
      AND server < (SELECT server FROM generations ORDER BY server DESC OFFSET :kept LIMIT 1)
)
INSERT INTO generations AS g (server, database)
SELECT pg_postmaster_start_time(), oid FROM pg_database WHERE datname = current_database()
ON CONFLICT (server, database) DO UPDATE
SET id = CASE WHEN g.xmin = g.changed::xid THEN g.id ELSE excluded.id END,
    marks = g.marks + 1, changed = excluded.changed
RETURNING uuid_send(id) || int8send(marks);

-- name: find
-- Which server answers, and whether its history has a mark.
SELECT extract(epoch FROM pg_postmaster_start_time())::text AS server, has_mark(:mark::bytea) AS has_mark;

-- name: drop_all
-- Make every mark unknown.
DELETE FROM generations;

-- name: replica_snapshot
-- A replica's own snapshots do not list the running transactions, so this one is made from their
-- states. Those that `since` sees have ended. After a long pause it ends early, and a later one
-- covers the rest. Without the states, one open transaction would make a follower read all later
-- changes again in every pass.
WITH bounds AS MATERIALIZED (
    SELECT pg_snapshot_xmin(n)::text::bigint AS oldest, pg_snapshot_xmax(n)::text::bigint AS next,
           greatest(pg_snapshot_xmin(n), pg_snapshot_xmax(s))::text::bigint AS first,
           ARRAY(SELECT pg_snapshot_xip(s)::text::bigint) AS earlier
    FROM pg_current_snapshot() AS n, (SELECT :since::text::pg_snapshot) AS given (s)
), found AS (
    SELECT least(b.next, b.first + :most::bigint) AS next, ARRAY(
        SELECT x FROM (
            SELECT unnest(b.earlier)
            UNION ALL SELECT generate_series(b.first, least(b.next, b.first + :most::bigint) - 1)
        ) AS unknown (x)
        WHERE CASE WHEN x >= b.oldest AND x < b.next THEN pg_xact_status(x::text::xid8) = 'in progress' END
        ORDER BY x) AS running
    FROM bounds b
)
SELECT format('%s:%s:%s', coalesce(running[1], next), next, array_to_string(running, ',')) FROM found;
