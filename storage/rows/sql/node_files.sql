-- The encrypted keys and files that the processes of a node share.

-- name: version
-- The number of the newest change; NULL before the first.
SELECT convert_from(value, 'UTF8')::bigint FROM node_state WHERE key = 'files_version';

-- name: next_version
-- Number a change, at least with `least`.
INSERT INTO node_state AS s (key, value) VALUES ('files_version', convert_to(:least::bigint::text, 'UTF8'))
ON CONFLICT (key) DO UPDATE
SET value = convert_to(greatest(convert_from(s.value, 'UTF8')::bigint + 1, :least::bigint)::text, 'UTF8')
RETURNING convert_from(value, 'UTF8')::bigint;

-- name: since
-- The files that were written after a version.
SELECT id, sealed FROM node_files WHERE version > :version;

-- name: count
-- The number of files.
SELECT count(*) FROM node_files;

-- name: put
-- Insert or replace a file.
INSERT INTO node_files (id, sealed, version) VALUES (:id, :sealed, :version)
ON CONFLICT (id) DO UPDATE SET sealed = excluded.sealed, version = excluded.version;

-- name: remove
-- Delete files.
DELETE FROM node_files WHERE id = ANY (:ids::bytea[]);

-- name: remove_others
-- Delete all files but these.
DELETE FROM node_files WHERE id <> ALL (:ids::bytea[]);

-- name: begin
-- Begin a transaction on the lock's session.
BEGIN;

-- name: commit
-- End it.
COMMIT;

-- name: has_tables
-- Whether the schema has the tables for processes that share the database.
SELECT to_regclass('public.node_files') IS NOT NULL;

-- name: timeline
-- The primary's timeline, which each promotion changes.
SELECT server_timeline();
