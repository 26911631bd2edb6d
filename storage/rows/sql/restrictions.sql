-- Restriction of processing (GDPR). A restricted memory is also soft-deleted, for that or for another cause.

-- name: restrict
-- Restrict memories.
UPDATE memories SET restricted_at = :now
WHERE id = ANY (:ids::bytea[]) AND restricted_at IS NULL RETURNING id;

-- name: lift
-- Lift the restriction of a memory; returns whether it was soft-deleted only for the restriction.
UPDATE memories SET restricted_at = NULL WHERE id = :id AND restricted_at IS NOT NULL
RETURNING deleted_cause = 'restriction';

-- name: keep_deleted
-- Note that the source of restricted memories is deleted.
UPDATE memories SET deleted_cause = 'source' WHERE id = ANY (:ids::bytea[]) AND deleted_cause = 'restriction';

-- name: among
-- Those of the given memories that are restricted.
SELECT id FROM memories WHERE id = ANY (:ids::bytea[]) AND restricted_at IS NOT NULL;

-- name: last_hidden_first
-- The same, the one that was soft-deleted last first.
SELECT id FROM memories WHERE id = ANY (:ids::bytea[]) AND restricted_at IS NOT NULL ORDER BY deleted_at DESC, id;

-- name: page
-- Restricted memories after an id, of one agent or of all, and in any project or in those `within`.
SELECT id, agent_id, project_id, restricted_at FROM memories
WHERE restricted_at IS NOT NULL AND id > :after AND (:agent::bytea IS NULL OR agent_id = :agent)
  AND (:within::bytea[] IS NULL OR coalesce(project_id, ''::bytea) = ANY (:within))
ORDER BY id LIMIT :limit;
