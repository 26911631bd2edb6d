-- The entities that a reader sees; see `Graphs.foreign`. A description that comes from a private text is left out.
(SELECT id, graph_id, name, canonical_name, entity_type, pinned_at, archived_at, archived_by, archive_reason, proposal_id,
        created_at, updated_at, mentions, last_synthesized_at, source_id,
        CASE WHEN graph_id <> ALL (:foreign::integer[]) OR is_global_text(source_id) THEN description END AS description
 FROM entities WHERE graph_id <> ALL (:foreign::integer[]) OR is_global_entity(id, source_id))
