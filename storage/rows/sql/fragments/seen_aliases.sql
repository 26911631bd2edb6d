-- The aliases that a reader sees; see `Graphs.foreign`.
(SELECT * FROM entity_aliases WHERE graph_id <> ALL (:foreign::integer[]) OR is_global_text(source_id))
