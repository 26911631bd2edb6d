-- Whether the memory `m` counts for the cohort `c`. A dependent memory goes with its sources instead: it is derived
-- from them, or is the summary of their session. The mark of a deleted shared item has no content, and must stay.
({has_cohort} AND {cohort} = c.key AND {kept_since} >= c.start
 AND c.source_id IS NOT DISTINCT FROM CASE WHEN {has_named_source} THEN m.source_id END
 AND CASE
     WHEN m.source_type = 'store-item' THEN {is_value}
     WHEN :with_dependents::boolean OR m.source_type = 'turn' THEN true
     WHEN EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = m.id OFFSET 0) THEN false
     WHEN m.source_type = 'session-summary' THEN NOT EXISTS (
         SELECT FROM memories t WHERE {is_turn_of_summary} AND t.deleted_at IS NULL AND NOT t.pinned OFFSET 0)
     ELSE true
 END)
