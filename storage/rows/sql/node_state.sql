-- name: get
-- The value of a key.
SELECT value FROM node_state WHERE key = :key;

-- name: put
-- Insert or replace the value of a key.
INSERT INTO node_state (key, value) VALUES (:key, :value) ON CONFLICT (key) DO UPDATE SET value = excluded.value;

-- name: put_clock
-- Store the reserve (upper bound) of the hybrid logical clock, and the wall time at which the node
-- last ran.
INSERT INTO node_state (key, value) VALUES ('hlc_reserve', :reserve::bytea), ('last_seen_wall', :seen::bytea)
ON CONFLICT (key) DO UPDATE SET value = excluded.value;

-- name: put_new
-- Insert a key unless it exists; waits for a concurrent insert of it.
INSERT INTO node_state (key, value) VALUES (:key, :value) ON CONFLICT (key) DO NOTHING;

-- name: server_state
-- Version, durability, standby state and clock of the server, for status checks.
SELECT current_setting('server_version') AS version, current_setting('fsync')::boolean AS fsync,
       pg_is_in_recovery() AS standby, clock_timestamp() AS now, current_setting('server_encoding') AS encoding;

-- name: newest_stamp
-- The largest hybrid logical clock timestamp of any memory, diff, tombstone, fence or mark of a removal.
SELECT greatest(
    coalesce((SELECT max(hlc) FROM memories), 0),
    coalesce((SELECT max(hlc) FROM diffs), 0),
    coalesce((SELECT max(hlc) FROM tombstones), 0),
    coalesce((SELECT max(hlc) FROM fences), 0),
    coalesce((SELECT max(stamp) FROM forgotten_texts), 0),
    coalesce((SELECT max(stamp) FROM removal_marks), 0)
);

-- name: lacks_memories
-- Whether one of the given memories has neither a row nor a record of its deletion.
SELECT EXISTS (
    SELECT FROM unnest(:ids::bytea[]) AS asked (id)
    WHERE NOT EXISTS (SELECT FROM memories m WHERE m.id = asked.id)
      AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = asked.id AND t.memory_id <= asked.id)
      AND NOT EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = asked.id)
);

-- name: has_schema
-- Whether the first migration has been applied.
SELECT to_regclass('public.node_state') IS NOT NULL;

-- name: database_bytes
-- The size of the database on disk.
SELECT pg_database_size(current_database());

-- name: is_writable
-- False on a standby, and on a server that was set read-only.
SELECT current_setting('transaction_read_only') = 'off';

-- name: sort_on_disk
-- Make the sorts of this transaction spill to disk above 64 kB.
SELECT set_config('work_mem', '64kB', true);

-- name: probe_space
-- Sort 8 MB, which needs a file of that size.
SELECT count(DISTINCT repeat('x', 1900) || number) FROM generate_series(1, 4200) AS number;

-- name: with_prefix
-- The keys that start with a prefix, and their values.
SELECT key, value FROM node_state WHERE starts_with(key, :prefix) ORDER BY key;

-- name: drop_prefix
-- Delete the keys that start with a prefix.
DELETE FROM node_state WHERE starts_with(key, :prefix);

-- name: drop
-- Delete a key.
DELETE FROM node_state WHERE key = :key;

-- name: describe
-- The database's metadata for a backup; the snapshot is valid until the transaction ends.
SELECT pg_export_snapshot() AS snapshot, current_setting('server_version_num')::int AS postgresql,
       m.version AS schema, m.compat,
       (SELECT count(*) FROM memories WHERE deleted_at IS NULL AND kind = 'cell') AS memories,
       coalesce((SELECT convert_from(value, 'UTF8') FROM node_state WHERE key = 'owner'), '') AS owner,
       coalesce((SELECT convert_from(value, 'UTF8') FROM node_state WHERE key = 'mesh_id'), '') AS mesh_id
FROM public.schema_migrations m ORDER BY m.version DESC LIMIT 1;

-- name: skip_numbers
-- Advance the sequence that numbers deletions by `gap`, so that no number is reused after a
-- restore.
SELECT setval('recv_seq', nextval('recv_seq') + :gap);

-- name: skip_order_numbers
-- The same for the numbers of holds and restrictions. An earlier release has only the first of these sequences.
SELECT setval(numbers, nextval(numbers) + :gap)
FROM unnest(ARRAY[to_regclass('erasure_holds_hold_id_seq'), to_regclass('restriction_numbers')]) AS numbers;

-- name: raise_numbers
-- Advance that sequence to a number, unless it is beyond it.
SELECT setval('recv_seq', :least) WHERE nextval('recv_seq') < :least;

-- name: has_final_quarantine
-- Whether the node has saved that it went back.
SELECT EXISTS (SELECT FROM node_state WHERE key LIKE 'quarantine:%' AND value = 'went_back');

-- name: drop_final_quarantines
-- Delete the saved quarantines of a node that went back.
DELETE FROM node_state WHERE key LIKE 'quarantine:%' AND value = 'went_back';

-- name: drop_join_quarantines
-- Delete the saved quarantines that end only with the tombstones of a member that is in sync.
DELETE FROM node_state WHERE key LIKE 'quarantine:%' AND value = 'joined';

-- name: migrated_from
-- When the database left a schema version up to the given one; NULL if it was created with a later one.
-- A database of release 0.1 gets all its rows at once, and the first one is named after its conversion.
SELECT later.applied_at FROM public.schema_migrations later, public.schema_migrations first
WHERE later.version = :version::integer + 1 AND first.version = 1
  AND (later.applied_at <> first.applied_at OR first.name = 'first_release');
