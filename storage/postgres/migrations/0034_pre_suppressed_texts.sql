-- Keyed hashes of erased texts, for `erasure.content_suppression`.

CREATE TABLE suppressed_texts (
    digest bytea NOT NULL,
    erasure_id text NOT NULL,
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (digest, erasure_id)
);
ALTER TABLE suppressed_texts ALTER COLUMN digest SET STATISTICS 0;
CREATE INDEX suppressed_texts_expiry ON suppressed_texts (expires_at);
