-- Legal holds, which keep the memories that they cover from being deleted.

-- name: block_removal
-- Wait for transactions that delete rows which may come under a hold, and block new ones until
-- commit.
SELECT pg_advisory_xact_lock(776117);

-- name: block_holds
-- Block new holds until commit; shared among transactions that delete rows.
SELECT pg_advisory_xact_lock_shared(776117);

-- name: next_number
-- The number of a new hold.
SELECT nextval('erasure_holds_hold_id_seq');

-- name: place_on_scope
-- Let a hold cover an agent, a project or a user, unless it does.
INSERT INTO erasure_holds (hold_id, scope_id, ground, placed_by, placed_at, review_at)
SELECT :hold_id::bigint, :scope_id::bigint, :ground, :placed_by, :now, :review_at
WHERE NOT EXISTS (SELECT FROM erasure_holds WHERE hold_id = :hold_id::bigint AND scope_id = :scope_id::bigint);

-- name: lock_memories
-- Wait for the deletions of these memories that are under way.
SELECT FROM memories WHERE id = ANY (:ids::bytea[]) ORDER BY id FOR KEY SHARE;

-- name: place_on_memories
-- Let a hold cover those of the memories that it does not, whether or not they are stored here.
INSERT INTO erasure_holds (hold_id, memory_id, ground, placed_by, placed_at, review_at)
SELECT :hold_id::bigint, id, :ground, :placed_by, :now, :review_at FROM (
    SELECT unnest(:ids::bytea[]) EXCEPT SELECT memory_id::bytea FROM erasure_holds WHERE hold_id = :hold_id::bigint) new (id);

-- name: extend_to_user
-- Add a user's memories to the hold on their scope; a trigger adds those that are stored later.
INSERT INTO erasure_holds (hold_id, scope_id, memory_id, ground, placed_by, placed_at, review_at)
SELECT h.hold_id, h.scope_id, m.id, h.ground, h.placed_by, h.placed_at, h.review_at
FROM erasure_holds h, memories m
WHERE h.hold_id = :hold_id AND h.scope_id = :scope_id AND h.memory_id IS NULL
  AND m.user_id IS NOT NULL AND user_digest(m.user_id) = :user AND :owner IN (m.agent_id, m.project_id)
ORDER BY m.id FOR KEY SHARE OF m;

-- name: release
-- Release a hold; no effect on one that is already released.
UPDATE erasure_holds SET released_at = :now WHERE hold_id = :hold_id AND released_at IS NULL;

-- name: placed_at
-- The hold that was placed at a time; of several, the one with this number.
SELECT hold_id FROM erasure_holds WHERE placed_at = :at ORDER BY hold_id = :hold_id DESC LIMIT 1;

-- name: skip_to
-- Give later holds higher numbers than this one.
SELECT setval('erasure_holds_hold_id_seq', greatest(:hold_id::bigint, last_value)) FROM erasure_holds_hold_id_seq;

-- name: count_open
-- The number of holds that are not released.
SELECT count(DISTINCT hold_id) FROM erasure_holds WHERE released_at IS NULL;

-- name: review_due
-- The number of open holds whose review is due, and the earliest review date.
SELECT count(DISTINCT hold_id)::int AS holds, min(review_at) AS since FROM erasure_holds
WHERE released_at IS NULL AND review_at <= :now;

-- name: page
-- Holds, newest first: the one with `hold_id`, or those below `before`. Released ones only with `released`, or if they
-- are among `also`. A hold on a user can have several scopes.
SELECT h.hold_id, coalesce(min(s.kind), 'memory') AS covers, (array_agg(s.ext_id))[1] AS ext_id,
       count(DISTINCT h.memory_id)::int AS memories, h.ground, h.placed_by, h.placed_at, h.review_at, h.released_at
FROM erasure_holds h LEFT JOIN scopes s ON s.scope_id = h.scope_id
WHERE (:hold_id::bigint IS NULL OR h.hold_id = :hold_id)
  AND (:released OR h.released_at IS NULL OR h.hold_id = ANY (:also::bigint[]))
  AND (:before::bigint IS NULL OR h.hold_id < :before)
GROUP BY h.hold_id, h.ground, h.placed_by, h.placed_at, h.review_at, h.released_at
ORDER BY h.hold_id DESC LIMIT :limit;
