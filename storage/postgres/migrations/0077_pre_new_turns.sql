-- Whether a session was last continued with new messages alone. Its caller then edits nothing; see `history.py`.
ALTER TABLE sessions ADD gets_only_new boolean NOT NULL DEFAULT false;

-- A repeated append must also find those of its turns that `memories_idempotency` leaves out.
CREATE INDEX memories_hidden_keys ON memories (idempotency_key)
WHERE idempotency_key IS NOT NULL AND (deleted_at IS NOT NULL OR visibility = 'archived');
