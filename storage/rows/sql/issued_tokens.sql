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

-- name: record_uses
-- Store when tokens were used. A locked row is being revoked, or gets a use from another process.
WITH unlocked AS (SELECT token_id FROM issued_tokens WHERE token_id = ANY (:ids::text[]) FOR UPDATE SKIP LOCKED)
UPDATE issued_tokens t
SET first_used_at = least(t.first_used_at, u.used_at), last_used_at = greatest(t.last_used_at, u.used_at),
    secret_digest = :secret_digest
FROM unnest(:ids::text[], :times::timestamptz[]) u (token_id, used_at) JOIN unlocked USING (token_id)
WHERE t.token_id = u.token_id;

-- name: expiring
-- Valid tokens that are in use, are near their end and have no successor. The arrays have the uses that are not stored yet.
WITH lasting AS (
    SELECT t.token_id, t.role, t.label, t.expires_at,
        ROW(t.role, t.scope_id, t.user_id, t.label)::text AS client,
        -- A creation time has whole seconds, so it is rounded up.
        coalesce(t.first_used_at, u.used_at, t.created_at + interval '1 second') AS took_over_at,
        greatest(t.last_used_at, u.used_at) AS last_used_at,
        -- Three days of notice cover a weekend.
        t.expires_at - :now <= least(life / 2, greatest(life / 10, interval '3 days')) AS is_near_end
    FROM issued_tokens t
    CROSS JOIN LATERAL (SELECT t.expires_at - t.created_at AS life) l
    LEFT JOIN unnest(:ids::text[], :times::timestamptz[]) u (token_id, used_at) USING (token_id)
    LEFT JOIN scopes s USING (scope_id)
    WHERE t.expires_at > :now AND t.revoked_at IS NULL AND life > interval '1 day'
        AND (t.secret_digest IS NULL OR t.secret_digest = :secret_digest)
        AND (t.scope_id IS NULL OR s.open_epoch IS NOT NULL)
), compared AS (
    SELECT *, max(took_over_at) FILTER (WHERE NOT is_near_end) OVER (PARTITION BY client) AS replaced_at FROM lasting
)
SELECT token_id, role, label, expires_at FROM compared
WHERE is_near_end
    AND last_used_at > :now - interval '31 days' -- a monthly job counts
    AND (replaced_at IS NULL OR last_used_at > replaced_at)
ORDER BY expires_at, token_id;
