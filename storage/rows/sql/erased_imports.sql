-- Keyed hashes that keep erased memories out of later imports.

-- name: from_files
-- Those of the memories that an agent of this node has imported from a file. Only their source digests
-- have more than the 48 bytes of SOURCE_FIELDS.
SELECT m.id, a.name AS agent, m.agent_id, m.user_id, m.source_id, m.sequence, m.type, m.who,
       CASE WHEN m.dated THEN m.created_at END AS said_at, m.metadata::text AS metadata,
       wordings.texts,
       NOT EXISTS (SELECT FROM unnest(wordings.texts) AS t (text)
                   WHERE substring(sha256(convert_to(t.text, 'UTF8')) FOR 8) = substring(m.source_digest FOR 8)
       ) AS lacks_imported_text
FROM memories m JOIN agents a ON a.agent_id = m.agent_id,
LATERAL (SELECT coalesce(m.original, m.content) || {earlier_texts} AS texts OFFSET 0) wordings
WHERE m.id = ANY ((SELECT :ids::bytea[])::bytea[]) AND m.source_id IS NOT NULL
  AND (m.source_type = 'file' OR octet_length(m.source_digest) > 48);

-- name: forgotten
-- The marks that forgets have left with these events.
SELECT h.memory_id AS id, a.name AS agent, h.agent_id, h.user_id, h.marks
FROM memory_history h JOIN agents a ON a.agent_id = h.agent_id
WHERE h.id = ANY ((SELECT :events::bigint[])::bigint[]) AND h.marks IS NOT NULL;

-- name: add_texts
-- Store the marks of a text.
INSERT INTO erased_imports AS e (id_mark, erasure_id, agent_mark, owner_mark, wrapped_key, marks)
VALUES (:id_mark, :erasure_id, :agent_mark, :owner_mark, :wrapped_key, :marks::bytea[])
ON CONFLICT (id_mark, erasure_id) DO UPDATE
SET agent_mark = excluded.agent_mark, owner_mark = excluded.owner_mark, wrapped_key = excluded.wrapped_key,
    marks = excluded.marks
WHERE e.marks IS NULL;

-- name: ids
-- Those of the marks of ids that are stored.
SELECT DISTINCT id_mark FROM erased_imports WHERE id_mark = ANY (:marks::bytea[]);

-- name: keys
-- The keys with which an owner's marks were made. It steps through the index from one key to the next.
WITH RECURSIVE found AS (
    (SELECT wrapped_key FROM erased_imports WHERE owner_mark = :owner_mark ORDER BY wrapped_key LIMIT 1)
    UNION ALL
    SELECT (SELECT e.wrapped_key FROM erased_imports e WHERE e.owner_mark = :owner_mark AND e.wrapped_key > f.wrapped_key
            ORDER BY e.wrapped_key LIMIT 1)
    FROM found f WHERE f.wrapped_key IS NOT NULL
)
SELECT wrapped_key FROM found WHERE wrapped_key IS NOT NULL;

-- name: texts
-- The marks of an owner's texts that have one of the wanted marks. OFFSET keeps the planner on the index of marks.
SELECT marks FROM erased_imports WHERE (id_mark, erasure_id) IN (
    SELECT e.id_mark, e.erasure_id FROM unnest(:wanted::bytea[]) AS w (mark),
    LATERAL (SELECT id_mark, erasure_id, owner_mark FROM erased_imports WHERE marks @> ARRAY[w.mark] OFFSET 0) e
    WHERE e.owner_mark = :owner_mark
);

-- name: use_indexes
-- For this transaction, since the statistics may date from when the table was small.
SET LOCAL enable_seqscan = off;

-- name: of_erasure
-- The numbers of ids and of texts that an erasure has marked.
SELECT count(*), count(marks) FROM erased_imports WHERE erasure_id = :erasure_id;
