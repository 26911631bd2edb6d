-- Whether the graph `g` has an entity or an operation.
(EXISTS (SELECT FROM entities WHERE graph_id = g.graph_id) OR EXISTS (SELECT FROM ontology_proposals WHERE graph_id = g.graph_id))
