-- Guards that let one statement lock, check and store the copies of memories. A check must see what was committed
-- while its lock was awaited. A statement has one snapshot, but each query of a volatile function gets a new one.

-- An agent, project or user that a version of a memory belongs to. A user has neither a raw id nor an epoch here.
CREATE TYPE memory_scope AS (memory_id bytea, hlc bigint, kind text, ext_id bytea, handle bytea, epoch integer);

-- The memories that no erasure covers and that have no tombstone. An erasure of their agents and projects, or of a
-- user of these, waits for the commit.
CREATE FUNCTION undeleted_memories(given memory_scope[]) RETURNS bytea[] LANGUAGE plpgsql VOLATILE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    wanted record;
BEGIN
    FOR wanted IN SELECT DISTINCT kind, ext_id, handle FROM unnest(given) WHERE ext_id IS NOT NULL ORDER BY 1, 2 LOOP
        PERFORM FROM scopes WHERE kind = wanted.kind AND handle = wanted.handle FOR SHARE;
        CONTINUE WHEN FOUND;
        INSERT INTO scopes (kind, ext_id, handle, open_epoch) VALUES (wanted.kind, wanted.ext_id, wanted.handle, 1)
        ON CONFLICT DO NOTHING;
        PERFORM FROM scopes WHERE kind = wanted.kind AND handle = wanted.handle FOR SHARE;
        IF NOT FOUND THEN
            RETURN '{}';
        END IF;
    END LOOP;
    RETURN ARRAY(
        SELECT g.memory_id FROM unnest(given) g GROUP BY g.memory_id
        HAVING NOT bool_or(
            EXISTS (SELECT FROM scopes s WHERE s.kind = g.kind AND s.handle = g.handle AND s.closed_epoch >= g.epoch)
            OR EXISTS (SELECT FROM fences f WHERE f.scope_kind = g.kind AND f.scope_handle = g.handle
                         AND (f.epoch_floor >= g.epoch OR f.hlc_floor >= g.hlc)))
           AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = g.memory_id OFFSET 0));
END
$$;

-- The memories that have no row, diff, tombstone or withdrawal. Writers of tombstones and fences wait for the commit;
-- otherwise they would miss the new rows and their holders.
CREATE FUNCTION unknown_memories(ids bytea[]) RETURNS bytea[] LANGUAGE plpgsql VOLATILE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(776115);
    RETURN ARRAY(
        SELECT g.id FROM unnest(ids) AS g (id)
        WHERE NOT EXISTS (SELECT FROM memories m WHERE m.id = g.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM diffs d WHERE d.memory_id = g.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = g.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = g.id OFFSET 0));
END
$$;

-- One step of a walk: its row of `seen`, and the peers that are about to be sent a copy.
CREATE TYPE walk_step AS (
    memory_id bytea, project_id bytea, agent_id bytea, recipients bytea[], at timestamptz, drop_after timestamptz,
    diff_id bytea, first_hlc bigint, energy_in bigint, energy_out bigint, fanout smallint, sent bytea[],
    senders bytea[], outcome text
);

-- The memories of those steps whose walk has been at this node before. As a function it keeps to the index, also if the
-- table was nearly empty when it was planned.
CREATE FUNCTION walked_memories(steps walk_step[]) RETURNS bytea[] LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN ARRAY(SELECT w.memory_id FROM unnest(steps) w WHERE EXISTS (SELECT FROM seen s WHERE s.diff_id = w.diff_id OFFSET 0));
END
$$;
