-- name: rewrite_tables
-- Rewrite all tables with memory contents and their indexes into new files, without the deleted
-- rows.
VACUUM (FULL, ANALYZE)
    a2a_tasks, agent_cards, agents, clusters, deliveries, derived_memories, diff_marks, diffs, embeddings, entities,
    entity_aliases, entity_aspects, entity_attributes, entity_communities, entity_dependencies,
    entity_dependency_history, epistemic_assertions, erasure_batches, erasure_items, erasures, graphs, issued_tokens,
    memories, memory_accesses, memory_entity_mentions, memory_history, memory_jobs, ontology_contradictions, ontology_proposals,
    outbox, profiles, recall_log, scopes, task_meta, withdrawals;

-- name: rewrite_statistics
-- Write the planner's statistics into a new file.
VACUUM (FULL) pg_catalog.pg_statistic;

-- name: clear_statistics
-- Delete the planner's statistics: ANALYZE does not replace those of an empty table.
SELECT count(*) FROM (
    SELECT pg_clear_attribute_stats(schemaname, tablename, attname, inherited) FROM pg_stats
    WHERE schemaname = 'public' OFFSET 0
) AS cleared;

-- name: files
-- The file node of each table.
SELECT c.relname AS name, pg_relation_filenode(c.oid)::bigint AS file FROM pg_class c
WHERE c.relkind = 'r' AND (c.relnamespace = 'public'::regnamespace OR c.oid = 'pg_statistic'::regclass);

-- name: server
-- The server's version and clock, and whether its WAL is archived or replicated.
SELECT current_setting('server_version_num')::int AS version, clock_timestamp() AS now,
       current_setting('archive_mode') <> 'off' AS archives,
       EXISTS (SELECT FROM pg_replication_slots) OR EXISTS (SELECT FROM pg_stat_replication) AS replicates;

-- name: older_transactions
-- The number of transactions that began before a time; a rewrite keeps the rows that they can see.
SELECT (SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND xact_start < :since)
     + (SELECT count(*) FROM pg_prepared_xacts WHERE prepared < :since) AS n;

-- name: fill_log
-- Write a segment of the write-ahead log.
SELECT count(pg_logical_emit_message(false, 'mnemesh', repeat(' ', 1048576)))
FROM generate_series(1, greatest((SELECT setting::bigint FROM pg_settings WHERE name = 'wal_segment_size') >> 20, 1));

-- name: checkpoint
-- Checkpoint, so that older WAL segments are deleted or recycled.
CHECKPOINT;

-- name: older_segments
-- Segments of the write-ahead log that were last written before a time, those kept for reuse
-- included.
SELECT count(*) FROM pg_ls_waldir() WHERE modification <= :since;
