-- The lines of exports whose rows a graph has, so that they stay out after its erasure; see `exported_memory.py`.
ALTER TABLE graphs ADD COLUMN line_ids bytea[];
