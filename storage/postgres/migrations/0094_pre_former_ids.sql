-- The ids that a user's memory had before it was exported and imported, oldest first. An id belongs to one agent and
-- ends with its tombstone, so a moved memory needs a new one, but programs and corrections still name the earlier ones.
ALTER TABLE memories ADD COLUMN former_ids bytea[];
CREATE INDEX memories_former_ids ON memories USING gin (former_ids) WITH (fastupdate = off) WHERE former_ids IS NOT NULL;
