-- Guards for the statements that replace or delete a batch of copies.

-- The memories that have neither a tombstone nor a withdrawal, and no legal hold. As with `unknown_memories`, writers of
-- tombstones and fences wait for the commit.
CREATE FUNCTION replaceable_memories(ids bytea[]) RETURNS bytea[] LANGUAGE plpgsql VOLATILE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(776115);
    RETURN ARRAY(
        SELECT m.id::bytea FROM memories m
        WHERE m.id = ANY (ids) AND NOT is_held(m.id, m.agent_id, m.project_id)
          AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = m.id OFFSET 0));
END
$$;

-- Takes the locks for deleting memories, in the order that all writers keep: knowledge graphs, rows, tombstones. The
-- last lock waits for the transactions that are storing copies.
CREATE FUNCTION lock_for_tombstones(ids bytea[]) RETURNS void LANGUAGE plpgsql VOLATILE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM FROM graphs
    WHERE (agent_id, user_key(user_id)) IN (SELECT agent_id, user_key(user_id) FROM memories WHERE id = ANY (ids))
    ORDER BY graph_id FOR UPDATE;
    PERFORM FROM memories WHERE id = ANY (ids) ORDER BY id FOR UPDATE;
    PERFORM pg_advisory_xact_lock(776115);
END
$$;
