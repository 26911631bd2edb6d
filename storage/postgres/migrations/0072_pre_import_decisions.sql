-- An import must not undo what a person decided about a memory from a file. `marks` are keyed
-- hashes of a forgotten one, on the last event of its history, so that they are erased with it.
ALTER TABLE memory_history ADD COLUMN marks bytea[];
ALTER TABLE memory_history ALTER COLUMN marks SET STATISTICS 0;
CREATE INDEX memory_history_marked ON memory_history (agent_id, id) WHERE marks IS NOT NULL;
CREATE INDEX memories_decided ON memories (agent_id, id)
    WHERE source_id IS NOT NULL AND (restricted_at IS NOT NULL OR visibility <> source_visibility);
