-- Items are read as memories, so their view needs the columns that `live_rows` has gained.
CREATE OR REPLACE VIEW items AS
SELECT * FROM live_rows
WHERE source_type = 'store-item' AND content_hash IS NOT NULL AND visibility <> 'archived' AND superseded_by IS NULL;
