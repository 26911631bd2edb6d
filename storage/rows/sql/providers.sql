-- Outside services that receive texts, and the language model's daily use of tokens.

-- name: add
-- Record a provider.
INSERT INTO providers (host, service) VALUES (:host, :service) ON CONFLICT DO NOTHING;

-- name: recipients
-- All providers.
SELECT host, service FROM providers ORDER BY host, service;

-- name: spend_tokens
-- Add to the tokens of a day. Its row stays locked, so that two requests cannot both take the rest.
INSERT INTO model_usage AS u (day, tokens) VALUES (:day, :tokens)
ON CONFLICT (day) DO UPDATE SET tokens = u.tokens + excluded.tokens
RETURNING tokens;

-- name: tokens_spent
-- The tokens of a day.
SELECT tokens FROM model_usage WHERE day = :day;
