-- A walk forwards a diff from peer to peer. A step is what one node commits before it sends copies.

-- name: save
-- Write steps that the caller has checked.
WITH walking AS (SELECT memory_id AS id FROM unnest((SELECT :steps::walk_step[]))), {save_steps}
SELECT;

-- name: save_first
-- Write the first steps of walks, unless their memories are deleted; returns those memories.
WITH walking AS MATERIALIZED (
    SELECT unnest(undeleted_memories(:scopes::memory_scope[])) AS id
    EXCEPT SELECT unnest(walked_memories((SELECT :steps::walk_step[])))
), {save_steps}
SELECT id FROM walking;
