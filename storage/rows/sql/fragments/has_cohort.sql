-- Whether the index `memories_cohort` has the memory `m`. The last condition always holds; it reserves that index for the
-- queries that state it.
(m.kind = 'cell' AND m.deleted_at IS NULL AND m.indexed_chars >= 0)
