-- Whether every member needs the memory `m`: it is a pinned rule, a correction or a shared item.
-- `Traits` has the same rule.
(coalesce(cardinality(m.corrects), 0) > 0 OR (m.pinned AND m.user_id IS NULL)
 OR (m.source_type IS NOT DISTINCT FROM 'store-item' AND m.metadata ->> 'shared' IS NOT NULL))
