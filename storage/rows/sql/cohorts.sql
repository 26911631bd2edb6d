-- A cohort is the set of undeleted memories with equal labels; see `maintenance/cohorts.py`.

-- name: page
-- The oldest memory of each cohort after a key. Each step of the recursion skips to the next key in the index.
WITH RECURSIVE heads (key, id) AS (
    SELECT :after::bytea, NULL::bytea
    UNION ALL
    SELECT following.* FROM heads h, LATERAL (
        SELECT {cohort}, m.id::bytea FROM memories m
        WHERE {has_cohort} AND {cohort} > h.key
        ORDER BY {cohort}, {kept_since} LIMIT 1
    ) following
)
SELECT h.key, head.* FROM (SELECT * FROM heads WHERE id IS NOT NULL LIMIT :limit) h, LATERAL (
    SELECT {kept_since} AS oldest, m.agent_id, m.project_id, m.type, m.source_type, NULL::text AS source_id, m.tags, m.pinned,
           is_chat_item(m.source_type, m.scope_label)
    FROM memories m WHERE m.id = h.id OFFSET 0
) head;

-- name: of_sources
-- For each cohort and named source id, its oldest memory.
SELECT DISTINCT ON (key, m.source_id) {cohort} AS key, {kept_since} AS oldest, m.agent_id, m.project_id, m.type,
       m.source_type, m.source_id, m.tags, m.pinned, is_chat_item(m.source_type, m.scope_label)
FROM (SELECT * FROM memories m WHERE m.source_id IS NOT NULL AND m.deleted_at IS NULL AND {has_named_source} OFFSET 0) m
WHERE m.kind = 'cell'
ORDER BY key, m.source_id, oldest;

-- name: coverage
-- The oldest memory of some cohorts, the number of those that are due, and how many of these must stay.
SELECT min(head.since) AS oldest, coalesce(sum(counted.due), 0)::bigint AS due, coalesce(sum(counted.held), 0)::bigint AS held
FROM {given_cohorts}, LATERAL (
    SELECT {kept_since} AS since FROM memories m WHERE {in_cohort} ORDER BY {kept_since} LIMIT 1
) head, LATERAL (
    SELECT count(*) AS due, count(*) FILTER (WHERE {is_exempt} OR {hides_older_item}) AS held
    FROM memories m WHERE {in_cohort} AND {kept_since} < :cutoff
) counted;

-- name: lock_due
-- Memories that are due and not exempt, locked: cohort after cohort, and the oldest of each first.
SELECT c.number, due.id, due.since FROM {given_cohorts}, LATERAL (
    SELECT m.id, {kept_since} AS since FROM memories m
    WHERE {in_cohort} AND {kept_since} < :cutoff AND NOT {is_exempt} AND {hides_older_item} IS NOT TRUE
    ORDER BY {kept_since} LIMIT :limit FOR UPDATE OF m SKIP LOCKED
) due
ORDER BY c.number LIMIT :limit;

-- name: summaries_of_turns
-- The stored summaries of the sessions of these turns, unless they are pinned or exempt.
SELECT m.id FROM (
    SELECT DISTINCT sequence, user_id, agent_id, project_id FROM memories WHERE id = ANY ((SELECT :ids::bytea[])::bytea[])
) t, LATERAL (
    SELECT id, agent_id, project_id, source_type, deleted_at, pinned FROM memories
    WHERE sequence = t.sequence AND user_key(user_id) = user_key(t.user_id) AND position IS NULL OFFSET 0
) m
WHERE (m.agent_id, m.project_id) IS NOT DISTINCT FROM (t.agent_id, t.project_id)
  AND m.source_type = 'session-summary' AND m.deleted_at IS NULL AND NOT m.pinned AND NOT {is_exempt};

-- name: deleted_by_rules
-- A page of the memories that rules have deleted, the latest first. The deletion has
-- overwritten `updated_at`, so the history tells when an item was last changed.
SELECT m.id, m.deleted_at, m.agent_id, m.project_id, m.type, m.source_type, m.source_id, m.tags, m.pinned,
       is_chat_item(m.source_type, m.scope_label),
       kept_since(m.source_type, m.scope_label, m.created_at, m.restated_at, coalesce(events.changed_at, m.created_at)) AS since
FROM memories m, LATERAL (
    SELECT max(created_at) FILTER (WHERE event IN ('updated', 'recovered')) AS changed_at
    FROM memory_history WHERE memory_id = m.id
) events
WHERE m.deleted_at IS NOT NULL AND (m.deleted_at, m.id) < (:deleted_at::timestamptz, :id::bytea) AND m.deleted_cause = 'rule'
  AND m.deleted_at >= :since AND (m.source_type IS NOT DISTINCT FROM 'session-summary') = :summaries::boolean
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
ORDER BY m.deleted_at DESC, m.id DESC LIMIT :limit;

-- name: with_deleted_sources
-- Those of the memories that are derived from a deleted one, or summarise a turn that a rule has deleted.
SELECT m.id FROM memories m
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND (
    EXISTS (SELECT FROM derived_memories d JOIN memories s ON s.id = d.source_id
            WHERE d.memory_id = m.id AND s.deleted_at IS NOT NULL OFFSET 0)
    OR m.source_type = 'session-summary' AND EXISTS (
        SELECT FROM memories t WHERE {is_turn_of_summary} AND t.deleted_cause = 'rule' OFFSET 0));

-- name: exempt_among
-- Those of the memories that retention must leave as they are.
SELECT m.id FROM memories m WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND {is_exempt};
