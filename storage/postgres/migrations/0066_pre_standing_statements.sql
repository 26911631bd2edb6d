-- The weight of a memory's weightiest standing statement (storage/statements); NULL for most memories. A worker sets it
-- for the rows that exist.
ALTER TABLE memories ADD COLUMN standing smallint;
CREATE INDEX memories_standing ON memories (agent_id, user_key(user_id), standing, created_at DESC) WHERE standing IS NOT NULL;
ALTER INDEX memories_standing ALTER COLUMN 2 SET STATISTICS 0;
