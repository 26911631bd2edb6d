-- The suppression list: keyed hashes of erased texts, which are refused until `expires_at`.

-- name: text_hashes
-- SHA-256 of the normalised texts of the given memories. Summaries are left out: they quote other
-- memories.
SELECT sha256(convert_to(normalized_content, 'UTF8')) AS hash FROM memories
WHERE id = ANY (:ids::bytea[]) AND kind = 'cell' AND normalized_content <> '';

-- name: add
-- Add keyed hashes of an erasure's texts.
INSERT INTO suppressed_texts (digest, erasure_id, expires_at)
SELECT d, :erasure_id, :expires_at FROM unnest(:digests::bytea[]) AS d ON CONFLICT DO NOTHING;

-- name: in_force
-- Those of the given keyed hashes that are stored and not expired.
SELECT digest FROM suppressed_texts WHERE digest = ANY (:digests::bytea[]) AND expires_at > :now;

-- name: count_of
-- The number of an erasure's hashes, which all expire at one time.
SELECT count(*) FROM suppressed_texts WHERE expires_at = :expires_at AND erasure_id = :erasure_id;

-- name: drop_expired
-- Delete expired hashes.
DELETE FROM suppressed_texts WHERE (digest, erasure_id) IN (
    SELECT digest, erasure_id FROM suppressed_texts WHERE expires_at < :before
    ORDER BY expires_at LIMIT :limit FOR UPDATE SKIP LOCKED
);
