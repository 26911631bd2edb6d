-- One row for each run of a primary server, with the number of marks that were committed during it.
-- A promoted replica or a recovered server is another run, so an earlier row never grows again.
CREATE TABLE generations (
    server timestamptz NOT NULL,
    -- A database that was made from a template shares the server with its original.
    database oid NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    marks bigint NOT NULL DEFAULT 1,
    changed xid8 NOT NULL DEFAULT pg_current_xact_id(),
    PRIMARY KEY (server, database)
);

-- A row that was restored from a dump was written by another transaction than the one it names.
CREATE FUNCTION has_mark(mark bytea) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, public AS $$
    SELECT EXISTS (
        SELECT FROM generations g
        WHERE uuid_send(g.id) = substr(mark, 1, 16) AND int8send(g.marks) >= substr(mark, 17)
          AND g.xmin = g.changed::xid)
$$;

-- Managed servers may refuse the functions below, for lack of a privilege or as not supported.

-- How far the write-ahead log is flushed, or replayed on a replica; NULL if the server does not say.
CREATE FUNCTION wal_position() RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    IF pg_is_in_recovery() THEN
        RETURN (pg_last_wal_replay_lsn() - '0/0')::bigint;
    END IF;
    RETURN (pg_current_wal_flush_lsn() - '0/0')::bigint;
EXCEPTION WHEN OTHERS THEN
    RETURN NULL;
END $$;

-- The primary's timeline. Its start time stands in for that, and changes with a restart, too.
CREATE FUNCTION server_timeline() RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    RETURN left(pg_walfile_name(pg_current_wal_lsn()), 8);
EXCEPTION WHEN OTHERS THEN
    RETURN extract(epoch FROM pg_postmaster_start_time())::text;
END $$;

-- The identifier of the cluster; empty if the server does not say.
CREATE FUNCTION cluster_identifier() RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    RETURN (SELECT system_identifier::text FROM pg_control_system());
EXCEPTION WHEN OTHERS THEN
    RETURN '';
END $$;
