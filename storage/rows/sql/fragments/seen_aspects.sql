-- The aspects that a reader sees; see `Graphs.foreign`.
(SELECT * FROM entity_aspects WHERE graph_id <> ALL (:foreign::integer[]) OR is_global_aspect(id))
