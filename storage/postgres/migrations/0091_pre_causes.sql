-- Why a memory is soft-deleted, from the list in `storage/memory_changes.py`.
ALTER TABLE memories ADD COLUMN deleted_cause text;
-- The version that an item had when it was last put, if it has had other versions since. It orders the items.
ALTER TABLE memories ADD COLUMN put_hlc bigint;
CREATE INDEX memories_put ON memories (id) WHERE put_hlc IS NOT NULL;
CREATE INDEX memories_recoverable_items ON memories (agent_id, user_key(user_id), scope_label COLLATE "C", source_id)
    WHERE source_type = 'store-item' AND deleted_cause = 'rule';

UPDATE memories m SET deleted_cause = CASE
    WHEN m.restricted_at = m.deleted_at THEN 'restriction'
    WHEN deletion.is_derived AND deletion.reason = 'Its source was deleted' THEN 'source'
    WHEN deletion.is_derived AND deletion.reason = 'restricted' THEN 'source'
    WHEN deletion.is_derived AND deletion.reason = 'Its source was edited' THEN 'edit'
    WHEN EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id) THEN 'forget'
    WHEN m.updated_by = 'retention policy' THEN 'rule'
    WHEN m.updated_by = 'shared items' THEN 'newer_item'
    WHEN m.updated_by = 'failover' THEN 'unknown'
    WHEN deletion.reason = 'expired' THEN 'expiry'
    ELSE 'caller' END
FROM (
    SELECT d.id, EXISTS (SELECT FROM derived_memories s WHERE s.memory_id = d.id) AS is_derived,
           (SELECT h.reason FROM memory_history h WHERE h.memory_id = d.id AND h.event = 'deleted'
            ORDER BY h.id DESC LIMIT 1) AS reason
    FROM memories d WHERE d.deleted_at IS NOT NULL
) deletion
WHERE m.id = deletion.id;

-- Items that were deleted or recovered since their last put. The history has the time of a put other than the first, and
-- a version is a time in milliseconds with a counter of 16 bits.
UPDATE memories m SET put_hlc = coalesce(floor(extract(epoch FROM events.put_at) * 1000)::bigint << 16, m.first_hlc)
FROM (
    SELECT memory_id, max(created_at) FILTER (WHERE event = 'updated') AS put_at,
           (array_agg(event ORDER BY id DESC))[1] AS last_event
    FROM memory_history
    WHERE memory_id IN (SELECT memory_id FROM memory_history WHERE event = 'recovered'
                        UNION SELECT id FROM memories WHERE deleted_at IS NOT NULL)
    GROUP BY memory_id
) events
WHERE m.id = events.memory_id AND m.source_type = 'store-item' AND events.last_event IN ('deleted', 'recovered');
