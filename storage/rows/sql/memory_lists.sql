-- The kind `cell` is a memory as an agent stored it. A sequence is the conversation or file that a
-- memory is a part of. A map is a plot of memories as points.

-- name: visible_by_ids
-- Rows by id that the viewer may see. The sub-select hides the number of ids from the planner, so
-- that it keeps one generic plan.
SELECT m.* FROM live_rows m
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[])
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded);

-- name: plan_in_index_order
-- As `plan_for_values`, for a page that an index has in its order. Statistics that are older than
-- an agent's rows expect a single row, and the planner would read and sort all for each page.
SELECT set_config('plan_cache_mode', 'force_custom_plan', true), set_config('enable_sort', 'off', true);

-- name: plan_by_lookup
-- The columns of tags and metadata have no statistics, which would hold users' data.
SELECT set_config('plan_cache_mode', 'force_custom_plan', true), set_config('enable_seqscan', 'off', true);

-- name: looked_up
-- Some memories of any owner and in any state, by the index of a filter.
SELECT m.id FROM memories m WHERE {looked_up} LIMIT :limit;

-- name: page
-- Visible memories before a (created_at, first_hlc, id) cursor, newest first. The general ones and those of users are read
-- apart, so that neither kind has to be passed over to find the other. `first_hlc >= 0` selects an index.
SELECT * FROM (
    (SELECT m.* FROM live_rows m WHERE is_general(m.user_id) AND m.first_hlc >= 0 AND :general AND {is_on_page}
     ORDER BY m.created_at DESC, m.first_hlc DESC, m.id DESC LIMIT :limit::bigint + :offset::bigint)
    UNION ALL
    (SELECT m.* FROM live_rows m
     WHERE m.user_id IS NOT NULL AND (:all_users OR m.user_id = :user_id::text) AND {is_on_page}
     ORDER BY m.created_at DESC, m.first_hlc DESC, m.id DESC LIMIT :limit::bigint + :offset::bigint)
) m
ORDER BY m.created_at DESC, m.first_hlc DESC, m.id DESC
LIMIT :limit OFFSET :offset;

-- name: sequence_page
-- Visible memories of a sequence after a (position, first_hlc, id) cursor; those without a position
-- are last.
SELECT m.* FROM live_rows m
WHERE memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
  AND m.kind = 'cell'
  AND {filters}
  AND {has_words}
  AND (:after_position::integer IS NULL
       OR (coalesce(m.position, 2147483647), m.first_hlc, m.id) > (:after_position::integer, :after_hlc::bigint, :after_id::bytea))
ORDER BY coalesce(m.position, 2147483647), m.first_hlc, m.id
LIMIT :limit OFFSET :offset;

-- name: places
-- Where and when the visible memories of a sequence have stood, if it has earlier wordings of sections.
SELECT m.id, m.position, greatest(m.created_at, m.held_from) AS began_at,
       CASE WHEN m.source_id LIKE 'past:%' THEN m.superseded_at END AS left_at
FROM live_rows m
WHERE m.sequence = :sequence AND {is_readable}
  AND EXISTS (SELECT FROM memories p WHERE p.sequence = :sequence AND p.source_id LIKE 'past:%')
ORDER BY m.position, m.first_hlc, m.id;

-- name: page_in_order
-- Those of the given memories that a list shows, in the given order. `place` is the index into `ids`, from 0.
SELECT g.number - 1 AS place, m.* FROM unnest(:ids::bytea[]) WITH ORDINALITY AS g (id, number)
CROSS JOIN LATERAL (SELECT * FROM live_rows m WHERE m.id = g.id AND {is_listed} AND {has_words} OFFSET 0) m
WHERE g.number - 1 > :after_place::bigint
ORDER BY g.number LIMIT :limit OFFSET :offset;

-- name: conversation_page
-- Visible memories of a sequence after a (created_at, first_hlc, id) cursor, oldest first.
SELECT m.* FROM live_rows m
WHERE memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
  AND m.kind = 'cell'
  AND {filters}
  AND {has_words}
  AND (:after_at::timestamptz IS NULL
       OR (m.created_at, m.first_hlc, m.id) > (:after_at::timestamptz, :after_hlc::bigint, :after_id::bytea))
ORDER BY m.created_at, m.first_hlc, m.id
LIMIT :limit OFFSET :offset;

-- name: around
-- For each given position in a sequence, the visible neighbours with the same agent, project, user
-- and scope label: the first memory at each position. `place` is the index into the arrays, from 1.
SELECT p.place, n.*
FROM unnest(:agents::bytea[], :in_projects::bytea[], :users::text[], :labels::text[], :sequences::text[],
            :positions::bigint[])
     WITH ORDINALITY AS p (agent_id, project_id, user_id, scope_label, sequence, position, place)
CROSS JOIN LATERAL (
    SELECT DISTINCT ON (m.position) m.* FROM live_rows m
    WHERE m.sequence = p.sequence AND user_key(m.user_id) = user_key(p.user_id) AND m.position <> p.position
      AND m.position BETWEEN p.position - :distance::integer AND p.position + :distance::integer
      AND m.agent_id = p.agent_id AND m.project_id IS NOT DISTINCT FROM p.project_id
      AND m.scope_label IS NOT DISTINCT FROM p.scope_label AND octet_length(m.content) <= :longest
      AND metadata_passes(m.metadata, :of_metadata::jsonb)
      AND true_at(greatest(m.created_at, m.held_from), m.superseded_at, :as_of)
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    ORDER BY m.position, m.first_hlc, m.id
) n
ORDER BY p.place, n.position;

-- name: export_page
-- Visible memories of an agent after a (created_at, first_hlc, id) cursor, oldest first.
SELECT m.* FROM live_rows m
WHERE memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
  AND m.agent_id = :agent_id AND m.kind = 'cell'
  AND (:after_at::timestamptz IS NULL
       OR (m.created_at, m.first_hlc, m.id) > (:after_at::timestamptz, :after_hlc::bigint, :after_id::bytea))
ORDER BY m.created_at, m.first_hlc, m.id LIMIT :limit;

-- name: matching
-- Memories of an agent that match the filters, after an id: in any state, or without the deleted
-- ones. Rows with a tombstone are left out.
SELECT m.id FROM memories m
WHERE m.agent_id = :agent_id AND m.kind = 'cell' AND m.id::bytea > :after::bytea
  AND user_visible(m.user_id, :user_id::text, :user_id::text IS NULL AND :general::boolean, :all_users)
  AND (:with_deleted::boolean OR m.deleted_at IS NULL
       OR (:with_returning::boolean AND m.deleted_cause IN ('rule', 'source')))
  AND (:with_restricted::boolean OR m.restricted_at IS NULL)
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
  AND {filters}
ORDER BY m.id LIMIT :limit;

-- name: ids_of_agent
-- Memories of an agent after an id, in any state; with `readable`, live and not archived. Rows with
-- a tombstone are left out: they exist only for a legal hold.
SELECT id FROM memories m
WHERE agent_id = :agent_id AND kind = 'cell' AND id::bytea > :after::bytea AND restricted_at IS NULL
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
  AND (NOT :readable::boolean OR (visibility <> 'archived' AND EXISTS (SELECT FROM live_rows l WHERE l.id = m.id)))
ORDER BY id LIMIT :limit;

-- name: unshared_of_agent
-- The memories of an agent that are not global or are deleted, and its global ones that those have
-- replaced. The replaced ones come first, so that removing the rows in this order brings nothing back.
WITH RECURSIVE own AS MATERIALIZED (
    SELECT id, visibility, deleted_at, CASE WHEN replaced THEN superseded_by END AS successor FROM memories m
    WHERE agent_id = :agent_id AND kind = 'cell' AND restricted_at IS NULL
      AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
), unshared AS (
    SELECT id, 0 AS depth FROM own WHERE visibility <> 'global' OR deleted_at IS NOT NULL
    UNION ALL
    SELECT o.id, u.depth + 1 FROM unshared u JOIN own o ON o.successor = u.id
    WHERE o.visibility = 'global' AND o.deleted_at IS NULL
)
SELECT id FROM unshared ORDER BY depth DESC, id;

-- name: map_ids
-- The newest visible memories with a vector, of one agent or of all, and their total number.
SELECT m.id, count(*) OVER () AS total FROM live_rows m
WHERE (:agent_id::bytea IS NULL OR m.agent_id = :agent_id::bytea) AND m.kind = 'cell'
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
  AND EXISTS (SELECT FROM embeddings e WHERE e.memory_id = m.id AND e.model = :model)
ORDER BY m.created_at DESC, m.first_hlc DESC, m.id LIMIT :limit;

-- name: map_matches
-- Those of the memories on a map that are visible, match the filters and contain `text` in a field.
SELECT m.id FROM live_rows m
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[])
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded)
  AND {filters}
  AND (:importance_max::real IS NULL OR m.importance <= :importance_max::real)
  AND strpos(lower(concat_ws(' ', m.content COLLATE unicode_case, m.who, m.type, m.source_type, m.source_id,
                             array_to_string(m.tags, ' '))),
             lower(:text::text COLLATE unicode_case)) > 0;

-- name: vectors_of
-- Vectors of memories.
SELECT memory_id, vector FROM embeddings WHERE memory_id = ANY ((SELECT :ids::bytea[])::bytea[]) AND model = :model;

-- name: map_labels
-- The labels on a map of those of the given memories that the viewer may see.
SELECT m.id, left(m.content, :characters) AS content, m.who, m.importance, m.type, m.tags, m.pinned,
       m.source_type, m.source_id, m.created_at, m.project_id, m.agent_id
FROM live_rows m
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[])
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                     :all_users, :now, :with_superseded);

-- name: for_summary
-- Memories for the summary of an agent: pinned ones, then the newest `among` by importance and
-- recall count.
WITH newest AS MATERIALIZED (
    SELECT m.id FROM memories m
    WHERE m.agent_id = :agent_id AND is_general(m.user_id) AND m.deleted_at IS NULL
    ORDER BY m.created_at DESC, m.first_hlc DESC LIMIT :among
), pinned AS MATERIALIZED (
    SELECT m.id FROM memories m WHERE m.agent_id = :agent_id AND is_general(m.user_id) AND m.pinned LIMIT :among
)
SELECT m.id, left(m.content, :characters) AS content, m.who, m.importance, m.type, m.tags, m.pinned,
       m.source_type, m.source_id, m.created_at, m.project_id, m.agent_id
FROM (SELECT id FROM newest UNION SELECT id FROM pinned) c CROSS JOIN LATERAL (
    SELECT m.* FROM live_rows m
    WHERE m.id = c.id
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    OFFSET 0
) m
WHERE m.kind = 'cell' AND m.expires_at IS NULL AND m.sequence IS NULL
  AND m.source_type IS DISTINCT FROM 'store-item'
ORDER BY m.pinned DESC, m.importance DESC, m.access_count DESC, m.created_at DESC, m.first_hlc DESC
LIMIT :limit;
