-- A subscription has been offered every memory that this node stored before `covered_until`.

-- name: skip_gap
-- Let a subscription that has rested since before a time begin anew. The number that this uses up
-- counts as purged, so a subscriber with an older position is told of the gap.
UPDATE subscriptions SET since = :since, covered_until = :covered_until, delivered = delivered + 1, purged_number = delivered + 1
WHERE id = :id AND covered_until < :before
RETURNING id;

-- name: begin
-- Insert a subscription, or move its start back; no row if it began early enough.
INSERT INTO subscriptions AS s (id, agent_id, project_id, user_id, since, covered_until, used_at)
VALUES (:id, :agent_id, :project_id, :user_id, :since, :covered_until, :now)
ON CONFLICT (id) DO UPDATE SET used_at = :now, since = excluded.since,
    covered_until = least(s.covered_until, excluded.covered_until)
    WHERE excluded.since < s.since
RETURNING id;

-- name: resume
-- The state of a subscription, which follows its agent into another project. With other rights, the agent may read
-- memories that it was not offered, so those since `again_from` count as new.
UPDATE subscriptions SET project_id = :project_id, rights = :rights, used_at = :now,
    covered_until = CASE WHEN rights <> :rights THEN least(covered_until, :again_from) ELSE covered_until END
WHERE id = :id RETURNING since, covered_until;

-- name: coverage
-- The state of a subscription.
SELECT since, covered_until FROM subscriptions WHERE id = :id;

-- name: cover
-- Advance `covered_until`. A locked row waits for the next time, so that no deadlock is possible.
UPDATE subscriptions SET covered_until = greatest(covered_until, :until)
WHERE id IN (SELECT id FROM subscriptions WHERE id = ANY (:ids::bytea[]) FOR NO KEY UPDATE SKIP LOCKED);

-- name: existing
-- Those of the given subscriptions that have a row.
SELECT id FROM subscriptions WHERE id = ANY (:ids::bytea[]);

-- name: stored_since
-- The memories of colleagues that this node has stored or changed since a time, in that order, if they pass the filters.
-- A feed that `has_heard` anything also gets the edits and corrections of that.
-- Neither these nor pinned rules need be on its subjects.
SELECT id, may_follow OR pinned AS needs_no_subject FROM (
    SELECT m.*, :has_heard::boolean AND (m.corrects IS NOT NULL OR m.hlc <> m.first_hlc) AS may_follow FROM live_rows m
) m
WHERE {readable_by_colleagues} AND m.updated_at >= :since AND m.agent_id <> :agent_id
  AND (m.user_id IS NULL OR m.user_id = :user_id) AND (m.may_follow OR {filters})
ORDER BY m.updated_at, m.hlc;

-- name: drop_unused
-- Delete the subscriptions that nobody has resumed for a long time, and those of agents that are gone.
DELETE FROM subscriptions s
WHERE greatest(s.covered_until, s.used_at) < :before OR NOT EXISTS (SELECT FROM agents a WHERE a.agent_id = s.agent_id);

-- name: plan
-- Erasure: the subscriptions of a scope.
SELECT encode(id, 'hex') AS rid, 'remove' AS plan FROM subscriptions WHERE agent_id = :agent OR project_id = :project;

-- name: plan_of_user
-- Erasure: those of a user.
SELECT encode(id, 'hex') AS rid, 'remove' AS plan FROM subscriptions
WHERE user_id IS NOT NULL AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id);

-- name: remove
-- Erasure: delete subscriptions with their deliveries.
WITH gone AS (
    DELETE FROM subscriptions WHERE id IN (SELECT decode(r, 'hex') FROM unnest(:rids::text[]) AS r) RETURNING id
), delivered AS (
    DELETE FROM deliveries d USING gone WHERE d.recipient = gone.id AND d.recipient_kind = 'agent'
), told AS (
    DELETE FROM watched_memories w USING gone WHERE w.subscription = gone.id
)
SELECT id FROM gone;
