-- What a viewer finds by looking around. A sequence is the conversation or file that a memory is a part of.

-- name: labels
-- The sequences, types, tags, agents and speakers of the listed memories, with their counts. The most frequent of
-- each facet come first. Those that are `wanted` are returned beyond the limit too. The facet `all` has one row.
WITH listed AS MATERIALIZED (
    SELECT m.sequence, {is_of_file} AS is_of_file, m.type, m.tags, m.agent_id, m.who FROM live_rows m WHERE {is_listed}
), counted AS (
    SELECT 'all' AS facet, '' AS name, count(*) AS memories FROM listed
    UNION ALL
    SELECT CASE WHEN bool_or(is_of_file) THEN 'files' ELSE 'threads' END, sequence, count(*) FROM listed
    WHERE sequence IS NOT NULL GROUP BY sequence
    UNION ALL
    SELECT 'types', type, count(*) FROM listed GROUP BY type
    UNION ALL
    SELECT 'tags', tag, count(*) FROM listed, unnest(tags) AS tag GROUP BY tag
    UNION ALL
    SELECT 'agents', encode(agent_id, 'hex'), count(*) FROM listed GROUP BY agent_id
    UNION ALL
    SELECT 'speakers', who, count(*) FROM listed WHERE who IS NOT NULL GROUP BY who
), ranked AS (
    SELECT *, count(*) OVER (PARTITION BY facet) AS names,
           row_number() OVER (PARTITION BY facet ORDER BY memories DESC, name COLLATE "C") AS rank
    FROM counted
)
SELECT facet, name, memories, names FROM ranked
WHERE rank <= :limit OR name = ANY (:wanted::text[]) ORDER BY rank, facet;

-- name: files_named
-- The files with this name of which the viewer may see a part, and whether a part held at the time `as_of`, or now.
SELECT f.sequence, found.holds
FROM (SELECT DISTINCT sequence FROM memories
      WHERE sequence ~ '@[a-z2-7]{6}$' AND file_name(sequence) = :name) f
CROSS JOIN LATERAL (
    SELECT bool_or(CASE WHEN :as_of::timestamptz IS NULL THEN m.superseded_by IS NULL
                        ELSE true_at(greatest(m.created_at, m.held_from), m.superseded_at, :as_of) END) AS holds
    FROM live_rows m WHERE m.sequence = f.sequence AND {is_of_file} AND {is_listed}
) found
WHERE found.holds IS NOT NULL ORDER BY f.sequence COLLATE "C";

-- name: has_any
-- Whether a list with these filters has a memory.
SELECT EXISTS (SELECT FROM live_rows m WHERE {is_listed});

-- name: containing
-- The listed memories that have a text, in any letter case: by sequence and position, and the others newest first.
-- Folding the case of ASCII alone is several times as fast.
SELECT m.id FROM live_rows m
WHERE {is_listed}
  AND CASE WHEN :is_ascii::boolean THEN strpos(lower(m.content COLLATE "C"), lower(:text::text COLLATE "C"))
           ELSE strpos(lower(upper(m.content COLLATE unicode_case)), lower(upper(:text::text COLLATE unicode_case)))
      END > 0
ORDER BY m.sequence COLLATE "C", m.position, m.created_at DESC, m.first_hlc DESC, m.id
LIMIT :limit;

-- name: versions
-- A memory with all that have replaced it in turn, and all that those have replaced, as far as the viewer may see.
WITH RECURSIVE later AS (
    SELECT m.id, m.superseded_by FROM live_rows m WHERE m.id = :id AND {is_readable}
    UNION
    SELECT n.* FROM later l CROSS JOIN LATERAL (
        SELECT m.id, m.superseded_by FROM live_rows m WHERE m.id = l.superseded_by AND {is_readable} OFFSET 0) n
), versions AS (
    SELECT id FROM later
    UNION
    SELECT o.id FROM versions v CROSS JOIN LATERAL (
        SELECT m.id FROM live_rows m WHERE m.superseded_by = v.id AND {is_readable} OFFSET 0) o
)
SELECT m.* FROM versions v CROSS JOIN LATERAL (SELECT * FROM live_rows WHERE id = v.id OFFSET 0) m;

-- name: next_wordings
-- The listed memories, each with the one that has replaced it.
SELECT m.id, m.superseded_by FROM live_rows m WHERE {is_listed};

-- name: successors
-- For each of these memories, the current one that has taken its place, if the viewer may see each step there.
WITH RECURSIVE chain AS (
    SELECT m.id AS first, m.id, m.superseded_by FROM live_rows m
    WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND m.superseded_by IS NOT NULL AND {is_readable}
    UNION
    SELECT c.first, n.* FROM chain c CROSS JOIN LATERAL (
        SELECT m.id, m.superseded_by FROM live_rows m WHERE m.id = c.superseded_by AND {is_readable} OFFSET 0) n
)
SELECT first, id FROM chain WHERE superseded_by IS NULL;

-- name: with_id_between
-- The memories in a range of ids that the viewer may see.
SELECT m.* FROM live_rows m WHERE m.id >= :low AND m.id <= :high AND {is_readable} ORDER BY m.id LIMIT :limit;
