-- Versions, hashes, codes and numbers are also indexed in their shortest spelling. The node recomputes
-- the terms of all rows at its next start, from this cursor on.
INSERT INTO node_state (key, value) SELECT 'rows_without_words', '\x00' WHERE EXISTS (SELECT FROM memories)
ON CONFLICT (key) DO UPDATE SET value = excluded.value;
