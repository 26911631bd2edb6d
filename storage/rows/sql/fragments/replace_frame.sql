-- Gives an existing frame about the same subject the new body, and has it sent again.
ON CONFLICT (topic, peer, subject) DO UPDATE
    SET body = excluded.body, state = 'ready', attempts = 0, not_before = excluded.not_before, done_at = NULL
    WHERE outbox.body <> excluded.body
