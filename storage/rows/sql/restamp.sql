-- Corrects hybrid logical clock timestamps (`hlc`) that lie in the future because this node's clock
-- was ahead. `latest` is the newest timestamp that is valid.

-- name: restamp_memories
-- Renumber this node's memories after `latest`, in the same order, to follow `base`. Times after
-- `now` are moved back by `ahead`.
WITH due AS MATERIALIZED (
    SELECT id, hlc FROM memories WHERE hlc > :latest AND origin_node = :node_id ORDER BY hlc, id LIMIT :limit FOR UPDATE
), ranked AS MATERIALIZED (
    SELECT id, row_number() OVER (ORDER BY hlc, id) AS place FROM due
)
UPDATE memories m SET hlc = :base + r.place,
    put_hlc = CASE WHEN put_hlc <= :latest THEN put_hlc END,
    first_hlc = CASE WHEN first_hlc > :latest THEN first_hlc - :shift ELSE first_hlc END,
    created_at = CASE WHEN created_at > :now THEN created_at - :ahead::interval ELSE created_at END,
    updated_at = CASE WHEN updated_at > :now THEN updated_at - :ahead::interval ELSE updated_at END,
    announced_at = CASE WHEN announced_at > :now THEN announced_at - :ahead::interval ELSE announced_at END,
    deleted_at = CASE WHEN deleted_at > :now THEN deleted_at - :ahead::interval ELSE deleted_at END,
    restricted_at = CASE WHEN restricted_at > :now THEN restricted_at - :ahead::interval ELSE restricted_at END
FROM ranked r WHERE m.id = r.id
RETURNING m.id;

-- name: unstamp_held
-- Set the timestamps of memories after `latest` that are under a legal hold to 0, and delete their
-- diffs.
WITH held AS (
    UPDATE memories SET hlc = 0, first_hlc = 0 WHERE hlc > :latest AND is_held(id, agent_id, project_id) RETURNING id
)
DELETE FROM diffs WHERE memory_id IN (SELECT id FROM held);

-- name: memories_after
-- Memories with a timestamp after `latest`, locked.
SELECT id FROM memories WHERE hlc > :latest ORDER BY id LIMIT :limit FOR UPDATE;

-- name: drop_withdrawals
-- Delete withdrawals (revocations of sharing) with a timestamp after `latest`.
DELETE FROM withdrawals WHERE hlc > :latest;

-- name: limit_deletions
-- Lower the stored timestamps of tombstones and fences to `latest`; their signed records stay.
WITH fenced AS (
    UPDATE fences SET hlc = least(hlc, :latest), hlc_floor = least(hlc_floor, :latest)
    WHERE hlc > :latest OR hlc_floor > :latest
)
UPDATE tombstones SET hlc = :latest WHERE hlc > :latest;

-- name: drop_cards
-- Delete agent cards with a timestamp after `latest`.
DELETE FROM agent_cards WHERE hlc > :latest;
