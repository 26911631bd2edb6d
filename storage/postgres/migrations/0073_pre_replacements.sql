-- `corrects` also names the memories of the same agent that a memory replaces. Their home marks them
-- `replaced`: they are withdrawn from peers, and like `corrected` ones can become current again.
ALTER TABLE memories ADD COLUMN replaced boolean NOT NULL DEFAULT false;
DROP INDEX memories_corrections;
CREATE INDEX memories_corrections ON memories (id) WHERE superseded_by IS NOT NULL OR corrects IS NOT NULL;

-- A snapshot of the hot graph does not say yet which memories are successors. Written rows are loaded again.
UPDATE memories SET replaced = false WHERE corrects IS NOT NULL;
