-- name: find_duplicates
-- For each given memory, the other live row that conflicts in a unique index, locked: by idempotency key, else by
-- source or by text and metadata. A source id matches by the visibility that its import gave, even if that was changed
-- since; an item of the key-value store matches with any visibility. An erased row
-- conflicts until it is removed, which a legal hold delays.
-- The candidates come from those indexes, and no other condition can use one. Otherwise the planner reads all rows
-- of an agent that its statistics do not know yet.
SELECT g.at, found.*, NOT EXISTS (SELECT FROM live_rows l WHERE l.id = found.id OFFSET 0) AS is_erased
FROM {given_identities}, LATERAL (
    SELECT m.* FROM memory_rows m
    WHERE m.id = ANY (ARRAY(
        SELECT o.id FROM memories o
        WHERE o.idempotency_key = g.idempotency_key AND user_key(o.user_id) = user_key(g.user_id)
          AND o.deleted_at IS NULL AND o.visibility <> 'archived'
        UNION ALL
        SELECT o.id FROM memories o
        WHERE o.source_id = g.source_id AND user_key(o.user_id) = user_key(g.user_id)
          AND o.deleted_at IS NULL AND coalesce(o.source_visibility, o.visibility) <> 'archived'
          AND g.source_type IS DISTINCT FROM 'store-item'
        UNION ALL
        SELECT o.id FROM memories o
        WHERE g.source_id IS NULL AND {has_given_text}
          AND coalesce(o.scope_label, '') = coalesce(g.scope_label, '')
          AND (metadata_digest(o.metadata) = metadata_digest(g.metadata::json)
               OR (metadata_digest(o.metadata) IS NULL AND g.metadata IS NULL))
        UNION ALL
        SELECT o.id FROM memories o
        WHERE g.source_type = 'store-item' AND o.agent_id = g.agent_id AND user_key(o.user_id) = user_key(g.user_id)
          AND o.scope_label COLLATE "C" = g.scope_label AND o.source_id = g.source_id
          AND o.source_type = 'store-item' AND o.deleted_at IS NULL AND o.content_hash IS NOT NULL))
      AND (m.agent_id, m.project_id, m.user_id, m.scope_label)
          IS NOT DISTINCT FROM (g.agent_id, g.project_id, g.user_id, g.scope_label)
      AND m.deleted_at IS NULL AND m.id <> g.id
      AND ((m.idempotency_key = g.idempotency_key AND m.visibility <> 'archived')
        OR (m.who IS NOT DISTINCT FROM g.who AND m.source_type IS NOT DISTINCT FROM g.source_type
            AND ((m.source_id = g.source_id AND m.source_visibility = g.visibility)
                 OR (m.source_id IS NULL AND g.source_id IS NULL AND m.kind = 'cell'
                     AND m.visibility = g.visibility
                     AND m.hash_version = g.hash_version AND m.content_hash = g.content_hash
                     AND metadata_digest(m.metadata) IS NOT DISTINCT FROM metadata_digest(g.metadata::json)
                     AND m.dated = g.dated
                     AND CASE WHEN m.dated THEN m.created_at = g.created_at
                              ELSE m.superseded_by IS NULL AND NOT g.is_superseded END)))
        OR (m.source_id = g.source_id AND m.source_type = 'store-item' AND g.source_type = 'store-item'
            AND m.content_hash IS NOT NULL))
    ORDER BY coalesce(m.idempotency_key = g.idempotency_key, false) DESC
    LIMIT 1
    FOR UPDATE OF m) found;

-- name: find_hidden_keys
-- For each given memory, a restricted or archived row with its idempotency key, locked. No unique index has those rows.
SELECT g.at, found.*, NOT EXISTS (SELECT FROM live_rows l WHERE l.id = found.id OFFSET 0) AS is_erased
FROM {given_identities}, LATERAL (
    SELECT m.* FROM memory_rows m
    WHERE m.id = ANY (ARRAY({hidden_with_given_key}))
    ORDER BY m.id LIMIT 1
    FOR UPDATE OF m) found;

-- name: find_mergeable
-- For each given memory, a row with the same text whose metadata does not conflict, locked: preferably one that has
-- all of the given metadata, else the oldest. Only `most` rows are compared.
SELECT g.at, found.*, NOT EXISTS (SELECT FROM live_rows l WHERE l.id = found.id OFFSET 0) AS is_erased
FROM {given_identities}, LATERAL (
    SELECT m.* FROM memory_rows m
    WHERE m.deleted_at IS NULL AND m.id = (
        SELECT s.id FROM (
            SELECT o.id, o.first_hlc, coalesce(o.metadata::jsonb, '{}') AS stored,
                   coalesce(g.metadata::jsonb, '{}') AS given
            FROM memories o
            WHERE {has_given_text} AND coalesce(o.scope_label, '') = coalesce(g.scope_label, '')
              AND (o.agent_id, o.project_id, o.who, o.source_type, o.visibility, o.hash_version, o.dated)
                  IS NOT DISTINCT FROM (g.agent_id, g.project_id, g.who, g.source_type, g.visibility, g.hash_version,
                                        g.dated)
              AND CASE WHEN o.dated THEN o.created_at = g.created_at ELSE NOT g.is_superseded END
              AND o.id <> g.id
            LIMIT :most
        ) s
        WHERE s.stored || s.given = s.given || s.stored
        ORDER BY s.stored || s.given = s.stored DESC, s.first_hlc LIMIT 1)
    FOR UPDATE OF m) found;

-- name: stored_texts
-- The numbers, from 1, of the given texts that their agents and users have: under the given source id, or else with
-- the given time or without one.
SELECT g.at
FROM unnest((SELECT :agent_ids::bytea[]), (SELECT :user_ids::text[]), (SELECT :source_ids::text[]),
            (SELECT :content_hashes::text[]), (SELECT :created_at::timestamptz[]))
     WITH ORDINALITY AS g (agent_id, user_id, source_id, content_hash, created_at, at),
LATERAL (
    SELECT FROM memories o
    WHERE o.source_id = g.source_id AND user_key(o.user_id) = user_key(g.user_id)
      AND o.deleted_at IS NULL AND coalesce(o.source_visibility, o.visibility) <> 'archived'
      AND (o.agent_id, o.content_hash) IS NOT DISTINCT FROM (g.agent_id, g.content_hash)
    UNION ALL
    SELECT FROM memories o
    WHERE g.source_id IS NULL AND {has_given_text}
      AND (o.agent_id, CASE WHEN o.dated THEN o.created_at END) IS NOT DISTINCT FROM (g.agent_id, g.created_at)
    LIMIT 1) found;

-- name: outdated_retries
-- The numbers, from 1, of the given writes whose key has found their memory before, if that memory has changed since
-- it had their text. The attempt that asks has its own event.
SELECT g.at
FROM unnest((SELECT :ids::bytea[]), (SELECT :keys::text[]), (SELECT :texts::text[]), (SELECT :is_present::boolean[]))
     WITH ORDINALITY AS g (id, key, text, is_present, at),
LATERAL (
    SELECT min(h.id) AS first, count(*) AS attempts FROM memory_history h
    WHERE h.memory_id = g.id AND h.metadata ->> 'idempotencyKey' = g.key) keyed
WHERE keyed.attempts > 1 AND EXISTS (
    SELECT FROM memory_history u
    WHERE u.memory_id = g.id AND u.id > keyed.first AND u.event = 'updated' AND (g.is_present OR u.old_content = g.text));

-- name: count_repeats
-- Count repeated stores of memories, each given once. With `repeated_by`, note it in the history, unless an
-- earlier repeat is there. The caller has locked the rows, so concurrent repeats see each other.
-- A write with an idempotency key is always noted, even with another text, since a removal marks that key too.
WITH seen AS (
    UPDATE memories m SET seen_count = m.seen_count + g.times,
                          restated_at = CASE WHEN g.is_restated THEN :now::timestamptz ELSE m.restated_at END
    FROM unnest((SELECT :ids::bytea[]), (SELECT :id_texts::text[]), (SELECT :times::integer[]),
                (SELECT :restated::boolean[]), (SELECT :repeated_by::text[])) AS g (id, id_text, times, is_restated, repeated_by)
    WHERE m.id = g.id AND m.id = ANY ((SELECT :ids::bytea[])::bytea[])
    RETURNING m.id, m.agent_id, m.project_id, m.user_id, g.repeated_by,
              jsonb_build_object('dedupedExistingId', g.id_text) AS note
)
INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, changed_by, reason, metadata, created_at)
SELECT s.id, s.agent_id, s.project_id, s.user_id, 'none', e.actor,
       CASE WHEN e.has_same_text THEN 'the same text was stored again' ELSE 'another text was sent for its source' END,
       CASE WHEN e.has_same_text THEN s.note ELSE '{}' END || jsonb_strip_nulls(jsonb_build_object('idempotencyKey', e.key)), :now
FROM seen s JOIN (
    SELECT * FROM unnest((SELECT :keyed_ids::bytea[]), (SELECT :keys::text[]), (SELECT :actors::text[]),
                         (SELECT :same_texts::boolean[]))
    UNION ALL
    SELECT r.id, NULL, r.repeated_by, true FROM seen r
    WHERE r.repeated_by IS NOT NULL
      AND NOT EXISTS (SELECT FROM memory_history h WHERE h.memory_id = r.id AND h.metadata @> r.note OFFSET 0)
) AS e (id, key, actor, has_same_text) ON e.id = s.id;
