-- name: of_memories
-- The former ids of those memories that have any.
SELECT id, former_ids FROM memories WHERE id = ANY (:ids::bytea[]) AND former_ids IS NOT NULL;

-- name: store
-- Add to the former ids of memories, which come as pairs. Returns the memories that a correction names by one.
WITH stored AS (
    UPDATE memories m SET former_ids = m.former_ids || ARRAY(
        SELECT one FROM unnest(given.former_ids) AS one WHERE one <> ALL (array_prepend(m.id::bytea, m.former_ids)))
    FROM (SELECT id, array_agg(former_id ORDER BY place) AS former_ids
          FROM unnest(:ids::bytea[], :former_ids::bytea[]) WITH ORDINALITY AS pair (id, former_id, place)
          GROUP BY id) given
    WHERE m.id = given.id AND m.id = ANY (:ids::bytea[])
    RETURNING m.id, m.former_ids
)
SELECT id FROM stored
WHERE EXISTS (SELECT FROM memories c WHERE c.corrects && stored.former_ids AND c.corrects IS NOT NULL OFFSET 0);

-- name: present_ids
-- The user's memories that once had one of these ids, unless a memory still has it. Deleted ones come first.
-- With an agent, only its memories count.
SELECT former_id, m.id
FROM (SELECT id, agent_id, user_id, former_ids, deleted_at FROM memories
      WHERE former_ids && :ids::bytea[] AND former_ids IS NOT NULL OFFSET 0) m, unnest(m.former_ids) AS former_id
WHERE former_id = ANY (:ids::bytea[]) AND m.user_id = :user_id AND m.agent_id = coalesce(:agent_id::bytea, m.agent_id)
  AND NOT EXISTS (SELECT FROM memories o
                  WHERE o.id = former_id AND o.agent_id = coalesce(:agent_id::bytea, o.agent_id)
                    AND o.user_id = :user_id OFFSET 0)
ORDER BY m.deleted_at;

-- name: holders
-- The memories that have these as former ids, deleted ones included.
SELECT former_id, m.id
FROM (SELECT id, former_ids FROM memories WHERE former_ids && :ids::bytea[] AND former_ids IS NOT NULL OFFSET 0) m,
     unnest(m.former_ids) AS former_id
WHERE former_id = ANY (:ids::bytea[]);

-- name: follow_successors
-- Where a memory is superseded by one of these ids, name the memory of the same owner that stands for it.
UPDATE memories o SET superseded_by = s.id
FROM (SELECT id, agent_id, user_id, unnest(former_ids) AS former_id FROM memories
      WHERE former_ids && :ids::bytea[] AND former_ids IS NOT NULL OFFSET 0) s
WHERE o.superseded_by = ANY (:ids::bytea[]) AND o.superseded_by IS NOT NULL AND o.superseded_by = s.former_id
  AND o.id <> s.id AND o.agent_id = s.agent_id AND o.user_id IS NOT DISTINCT FROM s.user_id
RETURNING o.id;
