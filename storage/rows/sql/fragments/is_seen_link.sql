-- Whether a reader sees the link `d`; see `Graphs.foreign`.
(d.graph_id <> ALL (:foreign::integer[]) OR is_global_text(d.memory_id))
