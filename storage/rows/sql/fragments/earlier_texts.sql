-- The other texts that the history of the memory `m` has.
ARRAY(SELECT DISTINCT h.old_content FROM memory_history h
      WHERE h.memory_id = m.id AND h.event = 'updated' AND h.old_content <> coalesce(m.original, m.content))
