-- name: insert_token
-- Record a token that is about to be signed.
INSERT INTO issued_tokens (token_id, role, scope_id, label, created_at, expires_at, user_id)
VALUES (:token_id, :role, :scope_id, :label, :created_at, :expires_at, :user_id);

-- name: revoke_token
-- Revoke a token; the first revocation keeps its time.
UPDATE issued_tokens SET revoked_at = coalesce(revoked_at, :now) WHERE token_id = :token_id
RETURNING token_id;

-- name: valid_of_scope
-- The tokens of one agent or project that are valid.
SELECT token_id FROM issued_tokens WHERE scope_id = :scope_id AND revoked_at IS NULL AND expires_at > :now;

-- name: put_lost
-- Record a token whose row a failover has lost, as revoked.
INSERT INTO issued_tokens (token_id, role, label, created_at, expires_at, revoked_at)
VALUES (:token_id, :role, 'lost in a failover', :now, :expires_at, :now) ON CONFLICT DO NOTHING;

-- name: revoke_all
-- Revoke every token that is still valid.
UPDATE issued_tokens SET revoked_at = :now WHERE revoked_at IS NULL AND expires_at > :now;

-- name: revoked
-- Revoked tokens that would be valid otherwise.
SELECT token_id FROM issued_tokens WHERE revoked_at IS NOT NULL AND expires_at > :now;

-- name: tokens
-- The newest tokens with their scope; the id of an erased agent or project is NULL.
SELECT t.token_id, t.role, s.kind, s.ext_id, t.label, t.created_at, t.expires_at, t.revoked_at, t.user_id
FROM issued_tokens t LEFT JOIN scopes s ON s.scope_id = t.scope_id
ORDER BY t.created_at DESC, t.token_id LIMIT :limit;
