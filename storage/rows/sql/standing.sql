-- What a context contains whatever its query.

-- name: reuse_plans
-- For the rest of the transaction. A plan that was made while a table was small must still read an index, and a
-- plan for the typical user must not sort all memories of the largest one.
SELECT set_config('plan_cache_mode', 'force_generic_plan', true), set_config('enable_seqscan', 'off', true),
       set_config('enable_sort', 'off', true), set_config('jit', 'off', true);

-- name: allow_all_plans
-- Let the planner sort and read whole tables again.
SELECT set_config('enable_seqscan', 'on', true), set_config('enable_sort', 'on', true);

-- name: pinned
-- The agent's pinned memories, and the pinned constraints that others share with it: the user's first.
SELECT m.id, m.hlc FROM live_rows m
WHERE m.id = ANY (ARRAY(
    SELECT id FROM memories
    WHERE agent_id = :viewer AND pinned AND user_key(user_id) = ANY (ARRAY[user_key(:user_id), user_key(NULL)])
    UNION ALL
    SELECT id FROM memories
    WHERE pinned AND type = 'constraint' AND visibility = 'global' AND :policy <> 'isolated' AND agent_id <> :viewer))
  AND m.kind = 'cell' AND m.source_type IS DISTINCT FROM 'store-item'
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
                     :with_superseded)
ORDER BY m.user_id IS NULL, m.importance DESC, m.created_at DESC, m.id LIMIT :limit;

-- name: statements
-- For each weight, the newest memories with standing statements of the viewer's user, or without a user. With a
-- repository, its own and all others are counted apart. Long texts are left out beyond `most_bytes`.
SELECT m.id, m.hlc FROM (
    SELECT s.id, s.size, sum(s.size) OVER (ORDER BY s.size, s.id) AS total
    FROM unnest(:weights::smallint[], :limits::integer[]) AS w (weight, most)
    CROSS JOIN unnest(CASE WHEN :repository::text IS NULL THEN ARRAY[true] ELSE ARRAY[true, false] END) AS r (is_here)
    CROSS JOIN LATERAL (
        SELECT id, octet_length(content) AS size FROM memories
        WHERE agent_id = :viewer AND user_key(user_id) = user_key(:user_id) AND standing = w.weight
          AND deleted_at IS NULL AND true_at(greatest(created_at, held_from), superseded_at, :as_of)
          AND (:with_superseded OR superseded_by IS NULL)
          AND in_repository(metadata, source_type, project_id, visibility, :repository, false) = r.is_here
        ORDER BY created_at DESC LIMIT w.most
    ) s
) found
CROSS JOIN LATERAL (SELECT * FROM live_rows WHERE id = found.id OFFSET 0) m
WHERE found.total <= :most_bytes::integer AND m.kind = 'cell'
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
                     :with_superseded);

-- name: newest_of_user
-- The agent's newest memories of the viewer's user. No index serves this comparison of the agent, so the user's is read.
SELECT m.id, m.hlc FROM live_rows m
WHERE m.user_id = :user_id::text AND m.agent_id IS NOT DISTINCT FROM :viewer::bytea AND m.kind = 'cell'
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
                     :with_superseded)
ORDER BY m.created_at DESC, m.first_hlc DESC, m.id DESC LIMIT :limit;

-- name: newest_general
-- The agent's newest memories without a user.
SELECT m.id, m.hlc FROM live_rows m
WHERE is_general(m.user_id) AND m.agent_id = :viewer::bytea AND m.kind = 'cell'
  AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
                     :with_superseded)
ORDER BY m.created_at DESC, m.first_hlc DESC, m.id DESC LIMIT :limit;

-- name: newest_of_colleagues
-- What others have noted among the newest memories of the viewer's project, or of no project. Turns,
-- items, documents and records are no notes. A record has a type, and a source id or a thread.
SELECT m.id, m.hlc, e.vector FROM (
    (SELECT id, created_at, first_hlc FROM memories WHERE project_id = :project::bytea
     ORDER BY created_at DESC, first_hlc DESC LIMIT :searched)
    UNION ALL
    (SELECT id, created_at, first_hlc FROM memories WHERE :project::bytea IS NULL AND project_id IS NULL
     ORDER BY created_at DESC, first_hlc DESC LIMIT :searched)
    ORDER BY created_at DESC, first_hlc DESC OFFSET 0
) newest
CROSS JOIN LATERAL (
    SELECT m.id, m.hlc FROM live_rows m
    WHERE m.id = newest.id AND m.agent_id <> :viewer::bytea AND m.kind = 'cell' AND m.user_id IS NULL
      AND coalesce(m.source_type, '') NOT IN ('turn', 'session-summary', 'store-item', 'file', 'commit')
      AND (m.source_id IS NULL OR m.source_type IS NOT NULL OR m.type = 'fact')
      AND (m.who IS NULL OR m.position IS NULL) AND {filters}
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
                         :with_superseded)
    OFFSET 0
) m
CROSS JOIN LATERAL (SELECT vector FROM embeddings WHERE memory_id = m.id AND model = :model OFFSET 0) e
ORDER BY newest.created_at DESC, newest.first_hlc DESC LIMIT :limit;

-- name: history_of_user
-- The newest memories of a user.
SELECT id FROM memories WHERE user_id = :user_id::text ORDER BY created_at DESC, first_hlc DESC LIMIT :limit;

-- name: history_general
-- The turns among an agent's newest memories without a user.
SELECT id FROM (
    SELECT id, who, position FROM memories WHERE is_general(user_id) AND agent_id = :agent_id::bytea
    ORDER BY created_at DESC, first_hlc DESC LIMIT :limit
) m WHERE who IS NOT NULL AND position IS NOT NULL;

-- name: unexamined
-- The memories after an id. Of an assistant's turn only the end matters, which may be a question.
SELECT id, hlc, who, user_id, source_type, sequence, metadata, standing,
       CASE WHEN kind <> 'cell' THEN '' WHEN who = 'assistant' THEN right(coalesce(original, content), 400)
            ELSE coalesce(original, content) END AS content
FROM memories WHERE id > :after::bytea ORDER BY id LIMIT :limit;

-- name: set_weights
-- Record the weights of memories that have not changed since they were read. Rows are locked in the order of their ids.
UPDATE memories m SET standing = g.weight
FROM unnest(:ids::bytea[], :versions::bigint[], :weights::smallint[]) AS g (id, hlc, weight)
WHERE m.id = g.id AND m.hlc = g.hlc
  AND m.id = ANY (ARRAY(SELECT id FROM memories WHERE id = ANY (:ids::bytea[]) ORDER BY id FOR NO KEY UPDATE));

-- name: claims
-- The current claims about the user, about pinned entities, and about the most mentioned entities of the user's own
-- graph, in this order.
WITH readable AS MATERIALIZED (
    SELECT graph_id, user_id FROM graphs
    WHERE graph_id = ANY (open_graphs(:agent_id, :project_id, :projects, :confined, :user_id, :general))
), chosen AS (
    SELECT id, name, min(place) AS place FROM (
        SELECT id, name, 0 AS place FROM entities
        WHERE graph_id = ANY (ARRAY(SELECT graph_id FROM readable)) AND canonical_name = ANY (:names::text[])
          AND archived_at IS NULL
        UNION ALL
        SELECT e.id, e.name, 0 FROM entity_aliases a JOIN entities e ON e.id = a.entity_id AND e.archived_at IS NULL
        WHERE a.graph_id = ANY (ARRAY(SELECT graph_id FROM readable)) AND a.canonical_alias = ANY (:names::text[])
        UNION ALL
        SELECT id, name, 1 FROM entities
        WHERE graph_id = ANY (ARRAY(SELECT graph_id FROM readable)) AND pinned_at IS NOT NULL AND archived_at IS NULL
        UNION ALL
        (SELECT id, name, 2 FROM entities
         WHERE graph_id = ANY (ARRAY(SELECT graph_id FROM readable WHERE user_id IS NOT NULL)) AND archived_at IS NULL
         ORDER BY mentions DESC, id LIMIT :limit)
    ) found GROUP BY id, name
)
SELECT c.id, c.path, c.is_constraint, c.is_about_user, c.holds_until,
       (SELECT encode(d.source_id, 'hex') FROM derived_memories d WHERE d.memory_id = c.id
        ORDER BY d.is_quoted DESC, EXISTS (SELECT FROM entity_attributes lender WHERE lender.id = d.source_id),
                 d.source_id LIMIT 1) AS source
FROM (
    SELECT c.id, concat_ws(' / ', e.name, p.name, nullif(c.group_key, 'general'), c.claim_key) AS path,
           c.kind = 'constraint' AS is_constraint, e.place = 0 AS is_about_user, c.holds_until,
           row_number() OVER (ORDER BY c.kind <> 'constraint', e.place, c.importance * p.weight DESC, c.created_at DESC, c.id) AS place
    FROM chosen e JOIN entity_aspects p ON p.entity_id = e.id AND p.archived_at IS NULL
    JOIN claims_at(:as_of) c ON c.aspect_id = p.id AND c.status = 'active' AND c.graph_id = ANY (ARRAY(SELECT graph_id FROM readable))
    WHERE c.graph_id = ANY (ARRAY(SELECT graph_id FROM readable WHERE user_id IS NOT DISTINCT FROM :user_id::text))
       OR is_global_text(c.id)
    ORDER BY place LIMIT :limit
) c
ORDER BY c.place;
