-- The rows of `page`, each with the bytes of content that come `before` it.
sized AS MATERIALIZED (
    SELECT p.*, coalesce(sum(octet_length(coalesce(m.original, m.content))) OVER (
               ORDER BY p.number ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0) AS before
    FROM page p LEFT JOIN memories m ON m.id = p.memory_id
)
