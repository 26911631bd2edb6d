-- An import looks for an archived entity of the same name, so that it does not add that entity again.
CREATE INDEX entities_archived ON entities (graph_id, canonical_name) WHERE archived_at IS NOT NULL;
