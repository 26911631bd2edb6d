-- Forgetting a memory of a user also forgets the memories that it has superseded.
CREATE INDEX memories_superseded ON memories (superseded_by) WHERE superseded_by IS NOT NULL;
