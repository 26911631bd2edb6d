-- When a token was used, so that `status` can warn before it expires. A new secret ends all tokens without a change to
-- their rows, so the row also has a digest of the secret that accepted the token.
ALTER TABLE issued_tokens ADD first_used_at timestamptz, ADD last_used_at timestamptz, ADD secret_digest bytea;

-- Applications can issue a short-lived token for each visit, and `status` should not read those.
CREATE INDEX issued_tokens_lasting ON issued_tokens (expires_at) WHERE expires_at - created_at > interval '1 day';
