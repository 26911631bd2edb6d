-- Memories that came from files, and what people decided about them.

-- name: by_source_ids
-- The live rows of an agent that have one of the source ids, oldest first. The condition on the agent can use no
-- index, or the planner might read all rows of an agent that its statistics do not know yet.
SELECT m.id, m.project_id, m.user_id, m.source_id, m.source_type, m.who, m.scope_label,
       coalesce(m.source_visibility, m.visibility) AS source_visibility, m.visibility,
       m.metadata::jsonb ->> 'user_id' AS named_user, m.source_digest, m.corrected,
       coalesce(m.original, m.content) AS content
FROM memories m
WHERE m.source_id = ANY (:source_ids::text[]) AND m.agent_id IS NOT DISTINCT FROM :agent_id::bytea AND m.deleted_at IS NULL
  AND coalesce(m.source_visibility, m.visibility) <> 'archived'
  AND m.source_type IS DISTINCT FROM 'store-item'
  AND EXISTS (SELECT FROM live_rows l WHERE l.id = m.id)
ORDER BY m.first_hlc;

-- name: with_hex_keys
-- Those of the texts that a source id of any agent continues with a character from 0 to f. The
-- order and the limit make that one step in the index of sources.
SELECT s.start FROM unnest(:starts::text[]) AS s (start),
LATERAL (SELECT FROM memories m
         WHERE m.source_id >= s.start || '0' AND m.source_id < s.start || 'g' AND m.deleted_at IS NULL
           AND coalesce(m.source_visibility, m.visibility) <> 'archived'
           AND m.source_type IS DISTINCT FROM 'store-item'
         ORDER BY m.source_id LIMIT 1) found;

-- name: set_source_visibility
-- Record the visibility that a memory's source now gives it.
UPDATE memories SET source_visibility = :visibility WHERE id = :id;

-- name: release_source_ids
-- Free the source ids of rows that exchange them in this transaction.
UPDATE memories SET source_id = '~' || source_id WHERE id = ANY (:ids::bytea[]);

-- name: hidden
-- Rows with a source that were restricted or hidden since, deleted ones too, after an id. `texts`
-- are the present text and the latest earlier ones.
SELECT m.id, m.source_id, m.sequence, m.type, m.who, CASE WHEN m.dated THEN m.created_at END AS said_at,
       m.metadata::text AS metadata, CASE WHEN m.restricted_at IS NULL THEN m.visibility END AS visibility,
       coalesce(m.original, m.content) || ARRAY(
           SELECT h.old_content FROM memory_history h
           WHERE h.memory_id = m.id AND h.event = 'updated' AND h.old_content IS NOT NULL
           ORDER BY h.id DESC LIMIT 3) AS texts
FROM memories m
WHERE m.agent_id = :agent_id AND m.id::bytea > :after::bytea AND m.source_id IS NOT NULL
  AND (m.restricted_at IS NOT NULL OR m.visibility <> m.source_visibility)
  AND (m.restricted_at IS NOT NULL OR m.visibility <> 'global')
  AND m.source_digest IS NOT NULL AND m.user_id IS NOT DISTINCT FROM :user_id::text
ORDER BY m.id LIMIT :limit;

-- name: earlier_texts
-- The texts that memories had before their present ones.
SELECT m.id, {earlier_texts} AS texts FROM memories m WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]);

-- name: set_marks
-- Store the marks of a forgotten memory with its last event.
UPDATE memory_history SET marks = :marks::bytea[]
WHERE id = (SELECT max(h.id) FROM memory_history h WHERE h.memory_id = :id);

-- name: marks
-- The marks of an owner's forgotten memories, after an event.
SELECT id, marks FROM memory_history
WHERE agent_id = :agent_id AND marks IS NOT NULL AND id > :after AND user_id IS NOT DISTINCT FROM :user_id::text
ORDER BY id LIMIT :limit;

-- name: listed
-- An owner's live memories with a source id, after an id. A row that is only set aside is no earlier wording yet.
-- The ids are sorted first, so that only the rows of one page are checked and loaded.
SELECT m.id, m.source_id, m.source_type, coalesce(m.original, m.content) AS content, m.source_digest, m.type,
       m.visibility, coalesce(m.source_visibility, m.visibility) AS source_visibility,
       m.metadata::jsonb ->> 'section' AS section, m.sequence, m.position, m.created_at, m.held_from
FROM (SELECT o.id FROM memories o
      WHERE o.agent_id = :agent_id AND o.id::bytea > :after::bytea AND o.source_id LIKE ANY (:patterns::text[])
        AND o.user_id IS NOT DISTINCT FROM :user_id::text
      ORDER BY o.id OFFSET 0) sorted,
LATERAL (SELECT * FROM memories WHERE id = sorted.id OFFSET 0) m
WHERE m.project_id IS NOT DISTINCT FROM :project_id::bytea
  AND m.kind = 'cell' AND m.source_type IS DISTINCT FROM 'store-item'
  AND m.deleted_at IS NULL AND m.visibility <> 'archived' AND (m.expires_at IS NULL OR m.expires_at > :now)
  AND (:among::bytea[] IS NULL OR m.id = ANY (:among::bytea[]))
  AND (:with_commits::boolean OR m.source_type IS DISTINCT FROM 'commit')
  AND (:with_past::boolean OR m.source_id NOT LIKE 'past:%' OR m.superseded_by IS NULL OR m.corrected OR m.replaced)
  AND EXISTS (SELECT FROM live_rows l WHERE l.id = m.id OFFSET 0)
ORDER BY sorted.id LIMIT :limit;

-- name: earlier_wordings
-- The earlier wordings of sections, also in several steps, without those that are forgotten.
WITH RECURSIVE chain (id, agent_id) AS (
    SELECT id::bytea, agent_id::bytea FROM memories WHERE id = ANY ((SELECT :ids::bytea[])::bytea[])
    UNION
    SELECT m.id::bytea, m.agent_id::bytea FROM chain c CROSS JOIN LATERAL (
        SELECT id, agent_id, source_id FROM memories WHERE superseded_by = c.id AND superseded_by IS NOT NULL OFFSET 0) m
    WHERE m.agent_id = c.agent_id AND m.source_id LIKE 'past:%'
), followed AS (
    SELECT m.id::bytea AS id FROM chain c JOIN memories m ON m.id = c.id
    WHERE m.source_id LIKE 'past:%' AND m.superseded_by <> m.id AND m.superseded_by::bytea IN (SELECT id FROM chain)
)
SELECT id FROM followed f WHERE NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = f.id OFFSET 0) ORDER BY id;

-- name: wordings_deleted_with
-- The earlier wordings that came directly before these memories, and were deleted only with them.
SELECT id FROM memories
WHERE superseded_by = ANY (:ids::bytea[]) AND superseded_by IS NOT NULL AND source_id LIKE 'past:%'
  AND deleted_cause = 'source';

-- name: past_of_owners
-- All earlier wordings of these agents that are not forgotten.
SELECT m.id, m.agent_id, m.user_id, coalesce(m.original, m.content) AS content, m.metadata::text AS metadata,
       m.visibility, m.superseded_at, coalesce(m.deleted_cause = 'source', false) AND NOT EXISTS (
           SELECT FROM memories n WHERE n.id = m.superseded_by AND n.id <> m.id AND n.deleted_at IS NOT NULL OFFSET 0) AS may_return
FROM (SELECT * FROM memories WHERE superseded_by IS NOT NULL OFFSET 0) m
WHERE m.agent_id = ANY (:agent_ids::bytea[]) AND m.source_id LIKE 'past:%'
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id OFFSET 0);

-- name: present_sections
-- The texts of an owner's other present sections.
SELECT m.content, m.metadata::text AS metadata, m.visibility FROM live_rows m
WHERE m.agent_id = :agent_id AND m.user_id IS NOT DISTINCT FROM :user_id::text AND m.source_id LIKE '%#%'
  AND m.source_type IS DISTINCT FROM 'commit' AND m.superseded_by IS NULL AND m.id::bytea <> ALL (:ids::bytea[]);

-- name: ended_among
-- Those of the memories that are earlier wordings for good, and not merely set aside.
SELECT id FROM memories
WHERE id = ANY (:ids::bytea[]) AND source_id LIKE 'past:%' AND superseded_by IS NOT NULL AND NOT corrected AND NOT replaced;

-- name: restate
-- Note that their files say this now, which retention rules count from.
UPDATE memories SET restated_at = :now WHERE id = ANY (:ids::bytea[]);
