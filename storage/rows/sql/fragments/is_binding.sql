-- Whether every member needs the memory `m`: it is a pinned rule or a correction. `Traits` has the same rule.
(coalesce(cardinality(m.corrects), 0) > 0 OR (m.pinned AND m.user_id IS NULL))
