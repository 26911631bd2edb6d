-- Consolidation asks of every member of a cluster whether it is deleted, superseded or not shared. Few are, so
-- this index answers without a read of the wide row.

CREATE INDEX memories_hidden ON memories (id)
    WHERE deleted_at IS NOT NULL OR superseded_by IS NOT NULL OR visibility <> 'global';
