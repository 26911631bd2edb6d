-- name: ranked
-- Memory ids by BM25 over the presence of terms with the given weights, k1 = 1.2 and b = 0.75. Each
-- term contributes at most `cap` rows; `counts` has how many, in the order of the terms.
WITH matches AS MATERIALIZED (
    SELECT t.term, t.weight, h.id, h.size
    FROM unnest(:terms::text[], :weights::float8[]) AS t (term, weight) CROSS JOIN LATERAL (
        SELECT m.id, m.indexed_chars::float8 AS size
        FROM memories m
        WHERE m.words @@ quote_literal(t.term)::tsquery
          AND user_visible(m.user_id, :user_id, :general, :all_users)
          AND m.deleted_at IS NULL
          AND (m.expires_at IS NULL OR m.expires_at > :now)
          AND (:with_superseded::boolean OR m.superseded_by IS NULL)
          AND m.visibility <> 'archived'
          AND m.kind <> 'agent'
          AND (m.agent_id = :viewer
               OR (m.visibility = 'global' AND (:policy = 'shared' OR m.agent_id = ANY (:group::bytea[]))))
          AND CASE WHEN m.project_id IS NULL THEN true ELSE m.project_id = ANY (:projects::bytea[]) END
          AND CASE WHEN m.agent_id = :viewer AND NOT :confined THEN true
                   ELSE m.project_id IS NOT DISTINCT FROM :project END
          AND {filters}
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
    WHERE m.id = b.id AND {is_searched}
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
-- Set the terms of those rows in which they differ.
UPDATE memories m SET words = t.words::tsvector
FROM unnest(:ids::bytea[], :words::text[]) AS t (id, words)
WHERE m.id = t.id AND m.words IS DISTINCT FROM t.words::tsvector;
