-- Patroni runs this once, on the first leader, which has no replica yet.
SET synchronous_commit = local;
CREATE ROLE mnemesh LOGIN PASSWORD '${NODE_PASSWORD}';
GRANT pg_monitor, pg_checkpoint TO mnemesh;
CREATE DATABASE mnemesh OWNER mnemesh;
\connect mnemesh
SET synchronous_commit = local;
CREATE EXTENSION vector;
