-- The end of a query that has `candidates` (id, cosine): their rows by cosine and by words. `words`
-- has one tsquery for each word of the query. An item's coverage is the share of these that it
-- contains, weighted by their inverse document frequency (as in BM25) among the candidates. The
-- cosine gives up as much weight as the best coverage earns, so without any match it is the score.
asked AS MATERIALIZED (
    SELECT q.n, q.word::tsquery AS word, q.boost
    FROM unnest(:words::text[], :boosts::float8[]) WITH ORDINALITY AS q (word, boost, n)
), matches AS MATERIALIZED (
    SELECT c.id, a.n FROM candidates c
    CROSS JOIN LATERAL (SELECT w.words FROM memories w WHERE w.id = c.id OFFSET 0) w
    JOIN asked a ON w.words @@ a.word
), weights AS MATERIALIZED (
    SELECT a.n, a.boost * ln(((SELECT count(*) FROM candidates) + 1) / (count(m.id) + 0.5::float8)) AS weight
    FROM asked a LEFT JOIN matches m ON m.n = a.n GROUP BY a.n, a.boost
), parts AS MATERIALIZED (
    SELECT p.id, sum(p.cosine) AS cosine, sum(p.coverage) AS coverage FROM (
        SELECT id, cosine, 0::float8 AS coverage FROM candidates
        UNION ALL
        SELECT m.id, 0, w.weight / (SELECT sum(weight) FROM weights) FROM matches m JOIN weights w ON w.n = m.n
    ) p GROUP BY p.id
), found AS MATERIALIZED (
    SELECT id, cosine * (1 - :word_share::float8 * (SELECT max(coverage) FROM parts))
               + :word_share::float8 * coverage AS score
    FROM parts ORDER BY score DESC, id
    LIMIT :limit OFFSET :offset
)
SELECT m.*, f.score FROM found f JOIN memory_rows m ON m.id = f.id
ORDER BY f.score DESC, m.id
