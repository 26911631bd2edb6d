-- A walk forwards a diff from peer to peer. A step is what one node commits before it sends copies.

-- name: save
-- Write steps that the caller has checked.
WITH walking AS (SELECT memory_id AS id FROM unnest((SELECT :steps::walk_step[]))), {save_steps}
SELECT;

-- name: save_undeleted
-- Write the steps of the memories that are not deleted; returns those memories.
WITH walking AS MATERIALIZED (SELECT unnest(undeleted_memories(:scopes::memory_scope[])) AS id), {save_steps}
SELECT id FROM walking;
