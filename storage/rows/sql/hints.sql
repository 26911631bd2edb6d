-- Hints: questions that a memory answers, according to its writer.

-- name: insert
-- Store one hint of a memory.
INSERT INTO memory_hints (memory_id, number, graph_id, hint, terms, words)
VALUES (:memory_id, :number, :graph, :hint, :terms::text[], :words);

-- name: delete
-- Delete the hints of a memory.
DELETE FROM memory_hints WHERE memory_id = :memory_id;

-- name: of_memories
-- The hints of some memories, in the order in which they were given.
SELECT memory_id, array_agg(hint ORDER BY number) AS hints FROM memory_hints
WHERE memory_id = ANY (:ids::bytea[]) GROUP BY memory_id;
