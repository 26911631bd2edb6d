-- An agent's position in the news is a subscription whose `watched_memories` are all that the agent knows of.

-- name: lock
-- Lock a position, so that two calls do not return the same news. No row if the agent has never asked.
UPDATE subscriptions SET used_at = :now, project_id = :project_id WHERE id = :feed RETURNING id;

-- name: begin
-- Insert a position; no row if another call has just done so.
INSERT INTO subscriptions (id, agent_id, project_id, user_id, since, covered_until, used_at)
VALUES (:feed, :agent_id, :project_id, :user_id, 0, :now, :now)
ON CONFLICT (id) DO NOTHING RETURNING id;

-- name: plan_for_all_rows
-- As `plan_for_values`, for a comparison of all rows. Statistics that are older than a position expect it to have one
-- row, and the planner would read it again for each memory.
SELECT set_config('plan_cache_mode', 'force_custom_plan', true), set_config('enable_nestloop', 'off', true);

-- name: plan_as_usual
-- Undo `plan_for_all_rows`.
SELECT set_config('enable_nestloop', 'on', true);

-- name: expired
-- The memories that have expired between two times, and are not deleted yet.
SELECT id FROM memories WHERE expires_at BETWEEN :since AND :now AND deleted_at IS NULL;

-- name: fresh
-- The listed memories that the agent does not know as they are now, in the order of their arrival.
SELECT m.id, m.hlc AS version, {news_digest} AS digest, w.memory_id IS NOT NULL AS is_known
FROM live_rows m LEFT JOIN watched_memories w ON w.subscription = :feed AND w.memory_id = m.id
WHERE {is_listed} AND (:among::bytea[] IS NULL OR m.id = ANY (:among))
  AND CASE WHEN w.version = m.hlc THEN false ELSE w.digest IS DISTINCT FROM {news_digest} END
ORDER BY m.updated_at, m.hlc, m.id;

-- name: gone
-- The memories that the agent knows of and that are no longer current for it, in the order in which it heard of them.
-- The filters can only judge those that it may still see as superseded.
SELECT w.memory_id, m.id IS NULL OR {filters} AS is_wanted
FROM watched_memories w LEFT JOIN live_rows m ON m.id = w.memory_id AND {is_readable}
WHERE w.subscription = :feed AND (m.id IS NULL OR m.superseded_by IS NOT NULL)
  AND (:among::bytea[] IS NULL OR w.memory_id = ANY (:among))
ORDER BY w.number;

-- name: tell
-- Record that the agent knows these versions.
WITH counted AS (
    UPDATE subscriptions SET delivered = delivered + cardinality(:ids::bytea[]) WHERE id = :feed
    RETURNING delivered - cardinality(:ids::bytea[]) AS before
)
INSERT INTO watched_memories (subscription, memory_id, number, version, digest, at)
SELECT :feed, g.id, counted.before + g.place, g.version, g.digest, :now
FROM counted, unnest(:ids::bytea[], :versions::bigint[], :digests::bytea[]) WITH ORDINALITY AS g (id, version, digest, place)
ON CONFLICT (subscription, memory_id) DO UPDATE
SET number = excluded.number, version = excluded.version, digest = excluded.digest, at = excluded.at;

-- name: drop
-- Record that the agent knows these memories to be gone.
DELETE FROM watched_memories WHERE subscription = :feed AND memory_id = ANY (:ids::bytea[]);
