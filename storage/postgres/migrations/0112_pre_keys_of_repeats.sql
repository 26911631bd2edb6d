-- Finds the memory that a write with an idempotency key has found rather than stored.
CREATE INDEX memory_history_keys ON memory_history ((metadata ->> 'idempotencyKey'), user_key(user_id))
WHERE metadata ->> 'idempotencyKey' IS NOT NULL;
ALTER INDEX memory_history_keys ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX memory_history_keys ALTER COLUMN 2 SET STATISTICS 0;
