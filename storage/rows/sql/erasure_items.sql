-- The plan of an erasure: the records to remove, in batches, and those under a legal hold. A tier
-- is a table, file or cache; `rid` is a record's id; a leaf is its keyed hash in the Merkle tree.

-- name: add_batch
-- Add records of a tier that are removed together.
INSERT INTO erasure_batches (erasure_id, tier, plan, rids, leaves) VALUES (:erasure_id, :tier, :plan, :rids, :leaves);

-- name: add_held
-- Add records of a tier that a legal hold keeps.
INSERT INTO erasure_items (erasure_id, tier, rid, leaf)
SELECT :erasure_id, :tier, i.rid, i.leaf FROM unnest(:rids::text[], :leaves::bytea[]) AS i (rid, leaf)
ON CONFLICT DO NOTHING;

-- name: discard
-- Delete the plan of an erasure, when it is not final yet or has been verified.
DELETE FROM erasure_batches WHERE erasure_id = :erasure_id;

-- name: forget_held
-- Clear the list of held records; the next plan lists those that are still held.
DELETE FROM erasure_items WHERE erasure_id = :erasure_id;

-- name: unremoved
-- Batches that are not removed yet.
SELECT tier, n FROM erasure_batches WHERE erasure_id = :erasure_id AND NOT removed ORDER BY n;

-- name: batch
-- The records of one batch.
SELECT rids, leaves FROM erasure_batches WHERE erasure_id = :erasure_id AND tier = :tier AND n = :n;

-- name: keep_in_batch
-- Replace the records of a batch by those that remain in it.
UPDATE erasure_batches SET rids = :rids, leaves = :leaves WHERE erasure_id = :erasure_id AND tier = :tier AND n = :n;

-- name: mark_removed
-- Mark a batch as removed.
UPDATE erasure_batches SET removed = true WHERE erasure_id = :erasure_id AND tier = :tier AND n = :n;

-- name: mark_tiers
-- Mark all batches of the given tiers as removed.
UPDATE erasure_batches SET removed = true
WHERE erasure_id = :erasure_id AND tier = ANY (:tiers::text[]) AND NOT removed;

-- name: memories
-- The planned memories, in order.
SELECT DISTINCT memory_id FROM planned_memories WHERE erasure_id = :erasure_id ORDER BY memory_id;

-- name: leaves
-- The leaves of each tier: those of each batch, and those under a hold.
SELECT tier, plan, leaves, removed FROM erasure_batches WHERE erasure_id = :erasure_id
UNION ALL
SELECT tier, 'retain', string_agg(leaf::bytea, ''::bytea ORDER BY leaf), false FROM erasure_items
WHERE erasure_id = :erasure_id GROUP BY tier;

-- name: keep_leaves
-- Append the leaves of removed records to those that are already stored.
INSERT INTO erasure_leaves (erasure_id, tier, leaves) VALUES (:erasure_id, :tier, :leaves)
ON CONFLICT (erasure_id, tier) DO UPDATE SET leaves = erasure_leaves.leaves || excluded.leaves;

-- name: first_leaves
-- The first bytes of the kept leaves of a tier.
SELECT substr(leaves, 1, :size) FROM erasure_leaves WHERE erasure_id = :erasure_id AND tier = :tier;

-- name: drop_held
-- Delete records whose hold was released and that are removed now.
DELETE FROM erasure_items WHERE erasure_id = :erasure_id AND tier = :tier AND leaf = ANY (:leaves::bytea[]);

-- name: count_held
-- The number of records left under a hold, by tier.
SELECT tier, count(*) AS n FROM erasure_items WHERE erasure_id = :erasure_id GROUP BY tier;

-- name: held
-- Memories that an erasure left under a hold, each with its oldest hold; `hold_id` is null after
-- the release.
SELECT DISTINCT ON (m.id) m.id, h.hold_id, h.ground
FROM erasure_items i JOIN memories m ON m.id = decode(i.rid, 'hex')
LEFT JOIN (erasure_holds h LEFT JOIN scopes s ON s.scope_id = h.scope_id)
    ON h.released_at IS NULL
    AND (h.memory_id = m.id OR s.ext_id = CASE s.kind WHEN 'agent' THEN m.agent_id ELSE m.project_id END)
WHERE i.erasure_id = :erasure_id AND i.tier = ANY (:tiers::text[])
ORDER BY m.id, h.hold_id;

-- name: with_released
-- Certified erasures with a record whose hold was released; another erasure may have removed it
-- since.
SELECT DISTINCT i.erasure_id FROM erasure_items i JOIN erasures e ON e.erasure_id = i.erasure_id
LEFT JOIN memories m ON m.id = decode(i.rid, 'hex')
WHERE i.tier = ANY (:tiers::text[]) AND (m.id IS NOT NULL OR i.tier = 'pg.memories')
  AND e.state IN ('certified', 'closed') AND NOT is_held(m.id, m.agent_id, m.project_id);

-- name: released
-- Records of an erasure whose hold was released: memories and their events, events first. The hold
-- of an event or summary that no longer exists cannot be checked, so it is returned together with
-- the next released memory.
SELECT i.tier, i.rid, i.leaf FROM erasure_items i
LEFT JOIN memory_history h ON h.id = CASE WHEN i.tier = 'pg.memory_history' THEN i.rid::bigint END
LEFT JOIN memories m ON m.id = CASE WHEN i.tier = 'pg.memory_history' THEN h.memory_id ELSE decode(i.rid, 'hex') END
WHERE i.erasure_id = :erasure_id AND NOT is_held(m.id, m.agent_id, m.project_id)
  AND (m.id IS NOT NULL OR EXISTS (
      SELECT FROM erasure_items o LEFT JOIN memories k ON k.id = decode(o.rid, 'hex')
      WHERE o.erasure_id = :erasure_id AND o.tier <> 'pg.memory_history'
        AND (k.id IS NOT NULL OR o.tier = 'pg.memories') AND NOT is_held(k.id, k.agent_id, k.project_id)))
ORDER BY i.tier DESC, i.leaf LIMIT :limit;
