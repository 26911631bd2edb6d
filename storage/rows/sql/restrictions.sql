-- Restriction of processing (GDPR). `restricted_at = deleted_at` marks a memory that was
-- soft-deleted only to restrict it.

-- name: restrict
-- Restrict memories; `hidden` are those that this transaction soft-deleted, the others were deleted
-- before.
UPDATE memories SET restricted_at = CASE WHEN id = ANY (:hidden::bytea[]) THEN deleted_at
                                         ELSE greatest(:now, deleted_at + interval '1 microsecond') END
WHERE id = ANY (:ids::bytea[]) AND restricted_at IS NULL RETURNING id;

-- name: lift
-- Lift the restriction of a memory; returns whether it was soft-deleted only for the restriction.
WITH due AS MATERIALIZED (
    SELECT id, deleted_at = restricted_at AS was_live FROM memories
    WHERE id = :id AND restricted_at IS NOT NULL FOR UPDATE
)
UPDATE memories m SET restricted_at = NULL FROM due WHERE m.id = due.id RETURNING due.was_live;

-- name: keep_deleted
-- Mark restricted memories as deleted for another reason too.
UPDATE memories SET restricted_at = deleted_at + interval '1 microsecond'
WHERE id = ANY (:ids::bytea[]) AND restricted_at = deleted_at;

-- name: among
-- Those of the given memories that are restricted.
SELECT id FROM memories WHERE id = ANY (:ids::bytea[]) AND restricted_at IS NOT NULL;

-- name: page
-- Restricted memories after an id, of one agent or of all.
SELECT id, agent_id, project_id, restricted_at FROM memories
WHERE restricted_at IS NOT NULL AND id > :after AND (:agent::bytea IS NULL OR agent_id = :agent)
ORDER BY id LIMIT :limit;
