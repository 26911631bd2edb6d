-- A deletion finds the entities that were merged into a deleted one. Only a merge gives an entity a reason.

CREATE INDEX entities_merged ON entities (archive_reason) WHERE archive_reason IS NOT NULL;
