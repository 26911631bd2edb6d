-- name: ranked
-- Memory ids by BM25 over the presence of terms with the given weights, k1 = 1.2 and b = 0.75. Each
-- term contributes at most `cap` rows; `counts` has how many, in the order of the terms.
WITH matches AS MATERIALIZED (
    SELECT t.term, t.weight, h.id, h.size
    FROM unnest(:terms::text[], :weights::float8[]) AS t (term, weight) CROSS JOIN LATERAL (
        SELECT w.id, w.indexed_chars::float8 AS size
        FROM memories w
        WHERE w.words @@ quote_literal(t.term)::tsquery
          AND user_visible(w.user_id, :user_id, :general, :all_users)
          AND w.deleted_at IS NULL
          AND (w.expires_at IS NULL OR w.expires_at > :now)
          AND (:with_superseded::boolean OR w.superseded_by IS NULL)
          AND w.visibility <> 'archived'
          AND w.kind <> 'agent'
          AND (w.agent_id = :viewer
               OR (w.visibility = 'global' AND (:policy = 'shared' OR w.agent_id = ANY (:group::bytea[]))))
          AND CASE WHEN w.project_id IS NULL THEN true ELSE w.project_id = ANY (:projects::bytea[]) END
          AND CASE WHEN w.agent_id = :viewer AND NOT :confined THEN true
                   ELSE w.project_id IS NOT DISTINCT FROM :project END
          AND (:of_agents::bytea[] IS NULL OR w.agent_id = ANY (:of_agents::bytea[]))
          AND (:of_projects::bytea[] IS NULL OR w.project_id = ANY (:of_projects::bytea[]))
          AND (:of_kinds::text[] IS NULL OR w.kind = ANY (:of_kinds::text[]))
          AND (:of_types::text[] IS NULL OR w.type = ANY (:of_types::text[]))
          AND (:with_tags::text[] IS NULL OR w.tags @> :with_tags::text[])
          AND (:by_who::text[] IS NULL OR w.who = ANY (:by_who::text[]))
          AND (:since::timestamptz IS NULL OR w.created_at >= :since::timestamptz)
          AND (:until::timestamptz IS NULL OR w.created_at < :until::timestamptz)
          AND true_at(w.created_at, w.superseded_at, :as_of)
          AND (:importance_min::real IS NULL OR w.importance >= :importance_min::real)
          AND (:is_pinned::boolean IS NULL OR w.pinned = :is_pinned::boolean)
          AND (:of_visibility::text IS NULL OR w.visibility = :of_visibility::text)
          AND (:of_label::text IS NULL OR w.scope_label = :of_label::text)
          AND (:of_source_type::text IS NULL OR w.source_type = :of_source_type::text)
          AND (:of_source_id::text IS NULL OR w.source_id = :of_source_id::text)
          AND (:of_sequence::text IS NULL OR w.sequence = :of_sequence::text)
          AND metadata_passes(w.metadata, :of_metadata::jsonb)
          AND in_repository(w.metadata, w.source_type, w.project_id, w.visibility, :of_repository, :unassigned)
        LIMIT :cap
    ) h
), typical AS MATERIALIZED (
    SELECT greatest(avg(size), 1) AS size FROM matches
)
SELECT m.id, sum(m.weight * 2.2 / (1 + 1.2 * (0.25 + 0.75 * m.size / t.size))) AS rank,
       ARRAY(SELECT coalesce(c.n, 0) FROM unnest(:terms::text[]) WITH ORDINALITY AS a (term, place)
             LEFT JOIN (SELECT term, count(*) AS n FROM matches GROUP BY term) c USING (term)
             ORDER BY a.place) AS counts
FROM matches m CROSS JOIN typical t
GROUP BY m.id ORDER BY rank DESC, m.id LIMIT :limit;

-- name: visible_rows
-- Up to `limit` of the ranked rows, if they are visible: the first two thirds by BM25 rank, the
-- last third by the weighted sum of cosine and rank.
SELECT m.*, b.rank, b.score FROM (
    SELECT r.id, r.rank, e.score
    FROM unnest(:ids::bytea[], :ranks::float8[]) WITH ORDINALITY AS r (id, rank, place)
    LEFT JOIN LATERAL (
        SELECT dot_product(e.vector, :vector) AS score FROM embeddings e
        WHERE e.memory_id = r.id AND e.model = :model OFFSET 0
    ) e ON true
    ORDER BY r.place > 2 * :limit::bigint / 3,
             :alpha::float8 * greatest(e.score, 0) + (1 - :alpha::float8) * r.rank / :best::float8 DESC, r.id
    LIMIT :limit
) b CROSS JOIN LATERAL (
    SELECT m.* FROM live_rows m
    WHERE m.id = b.id
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    OFFSET 0
) m
ORDER BY b.rank DESC, m.id;

-- name: old_rows
-- Searchable texts after an id, locked, for the backfill of their terms.
SELECT id, content FROM memories WHERE id::bytea > :after::bytea AND indexed_chars > 0
ORDER BY id LIMIT :limit FOR UPDATE;

-- name: set_words
-- Set the terms of rows.
UPDATE memories m SET words = t.words::tsvector
FROM unnest(:ids::bytea[], :words::text[]) AS t (id, words) WHERE m.id = t.id;
