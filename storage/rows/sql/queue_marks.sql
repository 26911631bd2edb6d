-- The marks against which a write is checked that has waited in a queue.

-- name: add_filters
-- Store a forget by filters.
INSERT INTO forgotten_texts (agent_id, project_id, user_id, write_mark, session_mark, turn_mark, stamp, expires_at)
VALUES (:agent_id, :project_id, :user_id, :identity, :owner, :filters, :stamp, :expires_at);

-- name: left_since
-- Whether a removal from a time on covers all of a write, and which texts and filters were forgotten since.
SELECT EXISTS (SELECT FROM removal_marks
               WHERE mark = ANY ((SELECT :owners::bytea[] || :session::bytea)::bytea[]) AND stamp >= :stamp::bigint) AS covers_all,
       ARRAY(SELECT turn_mark FROM forgotten_texts
             WHERE session_mark = :session::bytea AND stamp >= :stamp::bigint AND turn_mark IS NOT NULL
             UNION ALL
             SELECT write_mark FROM forgotten_texts
             WHERE write_mark = ANY ((SELECT :texts::bytea[])::bytea[]) AND stamp >= :stamp::bigint
             UNION ALL
             SELECT mark FROM removal_marks
             WHERE mark = ANY ((SELECT :texts::bytea[])::bytea[]) AND stamp >= :stamp::bigint) AS texts,
       ARRAY(SELECT DISTINCT turn_mark FROM forgotten_texts
             WHERE session_mark = ANY ((SELECT :owners::bytea[])::bytea[]) AND stamp >= :stamp::bigint) AS filters;
