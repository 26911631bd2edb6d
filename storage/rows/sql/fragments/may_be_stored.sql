-- Whether the user of the new memory `b` accepts writes. It also sizes the pending list of the index of words.
(SELECT CASE WHEN :is_importing::boolean
                 THEN set_config('gin_pending_list_limit', '1MB', true) IS NOT NULL ELSE true END)
-- Twenty turns of a chat fill the usual pending list of the index of words, and emptying it
-- that often is a third of their cost. A small table keeps the short list, since the planner
-- would rather read all its rows than a long one.
AND (b.sequence IS NULL OR (
    SELECT CASE WHEN NOT :is_importing::boolean AND (SELECT relpages FROM pg_class WHERE oid = 'memories'::regclass) > 512
                THEN set_config('gin_pending_list_limit', '256kB', true) IS NOT NULL ELSE true END))
AND (b.user_id IS NULL OR NOT EXISTS (  -- as `user_scopes.check_writable`
    SELECT FROM scopes u WHERE u.user_digest = user_digest(b.user_id) AND u.owner_id IN (b.agent_id, b.project_id)
      AND (u.open_epoch IS NULL OR u.restricted) OFFSET 0))
