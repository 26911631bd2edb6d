-- Counts of what a viewer may see. They have the conditions of the lists of memories and sessions, so
-- that a count is the length of its list.

-- name: totals
-- The viewer's memories and sessions, with the latest time of each.
SELECT m.n AS memories, s.n AS sessions, greatest(m.at, s.at) AS active_at
FROM (SELECT count(*) AS n, max(m.created_at) AS at FROM live_rows m
      WHERE memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                           :all_users, :now, :with_superseded)
        AND m.kind = 'cell') m,
     (SELECT count(*) AS n, max(active_at) AS at FROM sessions s
      WHERE agent_id = :viewer AND project_id IS NOT DISTINCT FROM :project
        AND CASE WHEN :all_users THEN :general OR user_id IS NOT NULL
                 ELSE coalesce(user_id, '') = coalesce(:user_id, '') END AND {is_listed_session}) s;

-- name: speakers
-- The speakers of the viewer's memories that have one of these names, in any letter case.
SELECT DISTINCT m.who FROM live_rows m
WHERE m.who IS NOT NULL
  AND lower(upper(m.who COLLATE unicode_case)) IN (
      SELECT lower(upper(name COLLATE unicode_case)) FROM unnest(:names::text[]) AS name)
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
ORDER BY m.who LIMIT :limit;

-- name: users
-- A page of the users who have a visible memory or a session, the most recently active first, after
-- an (active_at, digest) cursor. There is always a row, for `total`. The walk through the index reads
-- one memory for each user, and only the users of the page are counted.
WITH RECURSIVE known (user_id) AS (
    SELECT min(user_id) FROM memories WHERE user_id IS NOT NULL
    UNION ALL
    SELECT (SELECT min(m.user_id) FROM memories m WHERE m.user_id > k.user_id) FROM known k WHERE k.user_id IS NOT NULL
), events AS (
    SELECT k.user_id, newest.created_at AS at, 0 AS sessions FROM known k
    CROSS JOIN LATERAL (
        SELECT m.created_at FROM live_rows m
        WHERE m.user_id = k.user_id AND m.kind = 'cell'
          AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                             :all_users, :now, :with_superseded)
        ORDER BY m.created_at DESC LIMIT 1) newest
    UNION ALL
    SELECT user_id, max(active_at), count(*) FROM sessions s
    WHERE agent_id = :viewer AND project_id IS NOT DISTINCT FROM :project AND user_id IS NOT NULL AND {is_listed_session}
    GROUP BY user_id
), users AS (
    SELECT user_id, user_digest(user_id) AS digest, max(at) AS active_at, sum(sessions)::bigint AS sessions FROM events
    WHERE strpos(lower(upper(user_id COLLATE unicode_case)), lower(upper(:contains::text COLLATE unicode_case))) > 0
      AND user_digest(user_id) NOT IN (
          SELECT user_digest FROM scopes
          WHERE user_digest IS NOT NULL AND owner_id IN (:viewer, :project) AND (restricted OR open_epoch IS NULL))
    GROUP BY user_id
)
SELECT t.total, p.*,
       (SELECT count(*) FROM live_rows m
        WHERE m.user_id = p.user_id AND m.kind = 'cell'
          AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                             :all_users, :now, :with_superseded)) AS memories
FROM (SELECT count(*) AS total FROM users) t
LEFT JOIN (SELECT * FROM users
           WHERE :before_at::timestamptz IS NULL OR (active_at, digest) < (:before_at::timestamptz, :before_digest::bytea)
           ORDER BY active_at DESC, digest DESC LIMIT :limit) p ON true
ORDER BY p.active_at DESC, p.digest DESC;
