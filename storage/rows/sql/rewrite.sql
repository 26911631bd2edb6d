-- name: vacuum_statement
-- The statement that rewrites tables and their indexes into new files; VACUUM takes no parameters.
SELECT 'VACUUM (FULL, ANALYZE) ' || string_agg(format('public.%I', name), ', ') FROM unnest(:tables::text[]) AS name;

-- name: rewrite_statistics
-- Write the planner's statistics into a new file.
VACUUM (FULL) pg_catalog.pg_statistic;

-- name: clear_statistics
-- Delete the planner's statistics of tables and their indexes: ANALYZE does not replace those of an
-- empty table. Index expressions come from the catalog, because pg_stats shows them only to the owner.
SELECT count(*) FROM (
    SELECT pg_clear_attribute_stats('public', relation, attname, inherited) FROM (
        SELECT tablename AS relation, attname, inherited FROM pg_stats
        WHERE schemaname = 'public' AND tablename = ANY (:tables::text[])
        UNION ALL
        SELECT c.relname, a.attname, false
        FROM pg_index i JOIN pg_class t ON t.oid = i.indrelid JOIN pg_class c ON c.oid = i.indexrelid
        JOIN pg_attribute a ON a.attrelid = i.indexrelid AND i.indkey[a.attnum - 1] = 0
        WHERE t.relnamespace = 'public'::regnamespace AND t.relname = ANY (:tables::text[])
          AND has_table_privilege(t.oid, 'MAINTAIN')
    ) AS found
    OFFSET 0
) AS cleared;

-- name: files
-- The file node of each table, and whether it has no row versions from before a transaction id.
-- VACUUM FULL sets relfrozenxid to the xmin horizon that it used.
SELECT c.relname AS name, pg_relation_filenode(c.oid)::bigint AS file,
       age(c.relfrozenxid) <= age(:xid::text::xid) AS is_past
FROM pg_class c
WHERE c.relname = ANY (:tables::text[])
  AND (c.relnamespace = 'public'::regnamespace OR c.oid = 'pg_catalog.pg_statistic'::regclass);

-- name: server
-- The server's version and clock, and what it does with its WAL.
SELECT current_setting('server_version_num')::int AS version, clock_timestamp() AS now,
       current_setting('archive_mode') <> 'off' AS archives,
       EXISTS (SELECT FROM pg_replication_slots) OR EXISTS (SELECT FROM pg_stat_replication) AS replicates,
       pg_size_bytes(current_setting('wal_keep_size')) > 0 OR current_setting('archive_mode') <> 'off'
           OR EXISTS (SELECT FROM pg_replication_slots WHERE restart_lsn IS NOT NULL)
           OR EXISTS (SELECT FROM pg_stat_replication) AS keeps,
       pg_size_bytes(current_setting('wal_segment_size')) AS segment_bytes;

-- name: next_xid
-- A transaction id above those of all finished transactions.
SELECT pg_snapshot_xmax(pg_current_snapshot())::xid::text;

-- name: horizon_holders
-- What keeps the xmin horizon below a transaction id, oldest first. Writers count in every database,
-- since they hold back every snapshot; readers only in this one; standbys, which have no database,
-- through their feedback. A plain VACUUM does not count. Every role may read these columns.
SELECT holder FROM (
    SELECT CASE WHEN datid IS NULL THEN format('the standby "%s" (pid %s, hot_standby_feedback)', application_name, pid)
                ELSE format('a transaction of %s in the database %s (pid %s)',
                            coalesce('the role ' || usename, 'autovacuum'), datname, pid) END AS holder,
           greatest(age(backend_xid), CASE WHEN datid IS NULL OR datname = current_database()
                                           THEN age(backend_xmin) END) AS age,
           backend_xid IS NULL AS only_reads
    FROM pg_stat_activity
    WHERE pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
    UNION ALL
    SELECT format('the prepared transaction %L in the database %s', gid, database), age(transaction), false
    FROM pg_prepared_xacts
    UNION ALL
    SELECT format('the replication slot %s', slot_name),
           greatest(age(xmin), CASE WHEN :catalogs::boolean THEN age(catalog_xmin) END), false
    FROM pg_replication_slots
) AS found
WHERE age > age(:xid::text::xid) ORDER BY age DESC, only_reads, holder;

-- name: log_bytes
-- The size of the write-ahead log.
SELECT coalesce(sum(size), 0)::bigint FROM pg_ls_waldir();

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

-- name: newest_documents
-- The newest certificate, receipt or addendum of this node, for each erasure that has one after a
-- ledger entry.
SELECT d.erasure_id, d.ledger_seq, e.due_by, d.envelope
FROM (SELECT DISTINCT ON (erasure_id) erasure_id, ledger_seq, envelope FROM erasure_documents
      WHERE node_id = :node_id AND ledger_seq > :after AND doc IN ('certificate', 'receipt', 'addendum')
      ORDER BY erasure_id, ledger_seq DESC) d
JOIN erasures e USING (erasure_id)
ORDER BY d.ledger_seq;

-- name: database_bytes
-- The size of the database; unlike the size of a table, it takes no lock.
SELECT pg_database_size(current_database());

-- name: last_write
-- The number of the newest event of any memory.
SELECT coalesce(max(id), 0) FROM memory_history;
