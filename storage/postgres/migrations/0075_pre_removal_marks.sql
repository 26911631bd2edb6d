-- What a removal leaves, so that a repeated request does not undo it; see `removal_marks.py`.
-- A mark is a keyed hash. `stamp` is the node's clock at the removal.

-- Marks that are derived from a text. An erasure deletes them.
CREATE TABLE forgotten_texts (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    agent_id id16 NOT NULL,
    project_id id16,
    user_id text,
    write_mark bytea NOT NULL,
    key_mark bytea,
    session_mark bytea,
    turn_mark bytea,
    position integer,
    said_at timestamptz,
    stamp bigint NOT NULL,
    expires_at timestamptz NOT NULL
);
ALTER TABLE forgotten_texts ALTER user_id SET STATISTICS 0, ALTER write_mark SET STATISTICS 0,
    ALTER turn_mark SET STATISTICS 0;
CREATE INDEX forgotten_texts_write ON forgotten_texts (write_mark);
CREATE INDEX forgotten_texts_key ON forgotten_texts (key_mark) WHERE key_mark IS NOT NULL;
CREATE INDEX forgotten_texts_session ON forgotten_texts (session_mark, position) WHERE session_mark IS NOT NULL;
CREATE INDEX forgotten_texts_expiry ON forgotten_texts (expires_at);
CREATE INDEX forgotten_texts_user_digest ON forgotten_texts (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX forgotten_texts_user_digest ALTER COLUMN 1 SET STATISTICS 0;

-- Marks of session keys, idempotency keys and owners. They outlast an erasure, whose certificate names them.
CREATE TABLE removal_marks (
    mark bytea NOT NULL,
    erasure_id text NOT NULL,  -- empty after another kind of removal
    stamp bigint NOT NULL,
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (mark, erasure_id)
);
CREATE INDEX removal_marks_erasure ON removal_marks (erasure_id);
CREATE INDEX removal_marks_expiry ON removal_marks (expires_at);

-- The stamp of the newest removal that has one of the marks and is not older than that mark's `seen`; else NULL.
-- The handle of a user's scope serves as a mark, too. As a VOLATILE function it also sees a removal that
-- committed after the calling statement began.
CREATE FUNCTION removed_since(marks bytea[], seen bigint[]) RETURNS bigint LANGUAGE plpgsql VOLATILE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off AS $$
BEGIN
    RETURN (
        SELECT max(removal.stamp) FROM unnest(marks, seen) AS given (mark, seen), LATERAL (
            SELECT f.stamp FROM forgotten_texts f WHERE f.write_mark = given.mark
            UNION ALL SELECT r.stamp FROM removal_marks r WHERE r.mark = given.mark
            UNION ALL SELECT s.erased_hlc FROM scopes s WHERE s.kind = 'user' AND s.handle = given.mark
            OFFSET 0
        ) removal WHERE removal.stamp >= given.seen
    );
END
$$;

-- Fails the calling statement if `removed_since` finds a removal. Passing the count of its `inserted` rows
-- makes the check follow the insert, which may have waited for that very removal.
CREATE FUNCTION check_not_removed(marks bytea[], seen bigint[], inserted bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF inserted > 0 AND removed_since(marks, seen) IS NOT NULL THEN
        RAISE EXCEPTION 'a write may repeat one that was removed' USING ERRCODE = 'MN001';
    END IF;
    RETURN true;
END
$$;
