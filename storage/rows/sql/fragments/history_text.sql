-- The text of a memory for its history. The history has no values of items.
CASE WHEN source_type IS DISTINCT FROM 'store-item' THEN coalesce(original, content) END
