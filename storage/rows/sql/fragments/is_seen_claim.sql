-- Whether a reader sees the claim or assertion `c`; see `Graphs.foreign`.
(c.graph_id <> ALL (:foreign::integer[]) OR is_global_text(c.id))
