-- Searches for the data about a person, for data subject requests (GDPR).

-- name: matches
-- Memories after an id, in any state, that match any condition, each with all reasons. Labels are
-- who, scope label, source id, sequence, tags and metadata; an earlier text is one that an update
-- replaced. Logged questions with all words of a text are included, with a NULL node.
-- lower(upper()) folds case on both sides; lower() alone keeps the final sigma and the dotless i apart.
-- Texts are searched composed and decomposed, since metadata is stored as it was given. A text that is a
-- phone number has a pattern for its other spellings.
-- What a match has replaced is listed too, since a former address need not have the person's name.
WITH RECURSIVE words AS (
    SELECT text, query, phone, regexp_split_to_array(lower(upper(text COLLATE unicode_case)), '\s+') AS parts
    FROM unnest(:texts::text[], :queries::text[], :phones::text[]) AS w (text, query, phone)
), phones AS MATERIALIZED (
    SELECT text, phone FROM words WHERE phone IS NOT NULL
), forms AS (
    SELECT DISTINCT w.text, lower(upper(f.form COLLATE unicode_case)) AS folded
    FROM words w, unnest(ARRAY[w.text, normalize(w.text, NFD)]) AS f (form)
), about AS (
    SELECT e.id, e.name FROM entities e
    WHERE e.canonical_name = ANY (:entities::text[])
       OR e.id IN (SELECT a.entity_id FROM entity_aliases a WHERE a.canonical_alias = ANY (:entities::text[]))
), found AS (
    SELECT m.id, 'who' AS reason FROM memories m
    WHERE lower(upper(m.who COLLATE unicode_case))
       IN (SELECT lower(upper(n.name COLLATE unicode_case)) FROM unnest(:who::text[]) AS n (name))
    UNION ALL
    SELECT m.id, 'text: ' || w.text FROM words w JOIN memories m ON m.words @@ w.query::tsquery
    UNION ALL
    SELECT m.id, 'label: ' || w.text FROM forms w JOIN memories m
        ON strpos(lower(upper(concat_ws(' ', m.who COLLATE unicode_case, m.scope_label, m.source_id, m.sequence,
                                        array_to_string(m.tags, ' '), m.metadata::text))), w.folded) > 0
    UNION ALL
    SELECT h.memory_id, 'earlier text: ' || w.text FROM forms w JOIN memory_history h
        ON strpos(lower(upper(h.old_content COLLATE unicode_case)), w.folded) > 0
    UNION ALL
    SELECT h.memory_id, 'hint: ' || w.text FROM forms w JOIN memory_hints h
        ON strpos(lower(upper(h.hint COLLATE unicode_case)), w.folded) > 0
    UNION ALL
    SELECT m.id, 'text: ' || p.text FROM phones p JOIN memories m ON coalesce(m.original, m.content) ~ p.phone
    UNION ALL
    SELECT m.id, 'label: ' || p.text FROM phones p JOIN memories m
        ON concat_ws(';', m.who, m.scope_label, m.source_id, m.sequence, array_to_string(m.tags, ';'), m.metadata::text) ~ p.phone
    UNION ALL
    SELECT h.memory_id, 'earlier text: ' || p.text FROM phones p JOIN memory_history h ON h.old_content ~ p.phone
    UNION ALL
    SELECT h.memory_id, 'hint: ' || p.text FROM phones p JOIN memory_hints h ON h.hint ~ p.phone
    UNION ALL
    SELECT m.id, 'metadata' FROM memories m
    WHERE CASE WHEN :metadata::jsonb IS NULL THEN false ELSE metadata_matches(m.metadata, :metadata::jsonb) END
    UNION ALL
    SELECT c.id, 'about: ' || e.name FROM about e JOIN entity_aspects s ON s.entity_id = e.id
    JOIN entity_attributes c ON c.aspect_id = s.id
    UNION ALL
    SELECT a.id, 'about: ' || e.name FROM about e JOIN epistemic_assertions a ON a.entity_id = e.id
    UNION ALL
    SELECT n.id, n.reason FROM unnest(:near::bytea[], :near_reasons::text[]) AS n (id, reason)
), with_made AS (
    SELECT id::bytea AS id, reason FROM found
    UNION ALL
    SELECT d.memory_id, 'made of a match' FROM derived_memories d WHERE d.source_id IN (SELECT f.id FROM found f)
), earlier (id) AS (
    SELECT m.id::bytea FROM memories m WHERE m.superseded_by IN (SELECT id FROM with_made) AND m.superseded_by IS NOT NULL
    UNION
    SELECT m.id::bytea FROM earlier e CROSS JOIN LATERAL (
        SELECT id FROM memories WHERE superseded_by = e.id AND superseded_by IS NOT NULL OFFSET 0) m
), listed AS (
    SELECT id, reason FROM with_made
    UNION ALL
    SELECT id, 'replaced by a match' FROM (SELECT id FROM earlier EXCEPT SELECT id FROM with_made) e
)
SELECT m.id::bytea AS id, m.agent_id::bytea, m.project_id::bytea, m.origin_node::bytea, m.created_at,
       CASE WHEN :characters::int IS NULL THEN coalesce(m.original, m.content)
            ELSE left(coalesce(m.original, m.content), :characters) END AS text, f.reasons,
       coalesce((SELECT array_agg(d.source_id::bytea) FROM derived_memories d WHERE d.memory_id = m.id),
                CASE WHEN m.user_id IS NOT NULL AND m.superseded_by IS NOT NULL AND m.restricted_at IS NULL
                     THEN ARRAY[m.superseded_by::bytea] END, '{}') AS goes_with
FROM (SELECT id, array_agg(DISTINCT reason ORDER BY reason) AS reasons FROM listed
      WHERE id > :after::bytea GROUP BY id) f
JOIN memories m ON m.id = f.id
WHERE m.kind = 'cell' AND (:agent::bytea IS NULL OR m.agent_id = :agent)
  AND (:project::bytea IS NULL OR m.project_id = :project) AND (:home::bytea IS NULL OR m.origin_node = :home)
  AND (:within::bytea[] IS NULL OR coalesce(m.project_id, ''::bytea) = ANY (:within))
UNION ALL
SELECT r.question_id, r.agent_id, r.project_id, NULL, r.created_at,
       CASE WHEN :characters::int IS NULL THEN r.query ELSE left(r.query, :characters) END,
       array_agg('question: ' || w.text ORDER BY w.text), '{}'
FROM recall_log r JOIN words w
    ON NOT EXISTS (SELECT FROM unnest(w.parts) p WHERE strpos(lower(upper(r.query COLLATE unicode_case)), p) = 0)
       OR r.query ~ w.phone
WHERE r.question_id > :after::bytea AND (:agent::bytea IS NULL OR r.agent_id = :agent)
  AND (:project::bytea IS NULL OR r.project_id = :project)
  AND (:within::bytea[] IS NULL OR coalesce(r.project_id, ''::bytea) = ANY (:within))
GROUP BY r.id
ORDER BY id LIMIT :limit;

-- name: nearest
-- The memories of agents whose vectors are nearest to a vector, with their cosine.
SELECT e.memory_id AS id, dot_product(e.vector, :vector) AS cosine
FROM embeddings e JOIN memories m ON m.id = e.memory_id
WHERE e.model = :model AND m.kind = 'cell' AND (:agent::bytea IS NULL OR m.agent_id = :agent)
  AND (:project::bytea IS NULL OR m.project_id = :project) AND (:home::bytea IS NULL OR m.origin_node = :home)
  AND (:within::bytea[] IS NULL OR coalesce(m.project_id, ''::bytea) = ANY (:within))
ORDER BY dot_product(e.vector, :vector) DESC, e.memory_id LIMIT :limit;

-- name: withdrawn
-- The agent of each of these memories whose copy this node has had to delete.
SELECT w.memory_id, w.agent_id FROM withdrawals w
WHERE w.memory_id = ANY (:ids::bytea[]) AND NOT EXISTS (SELECT FROM memories m WHERE m.id = w.memory_id);

-- name: homes
-- The node that hosts the agent of each of these memories; for a replica that is another node.
SELECT id, origin_node FROM memories WHERE id = ANY (:ids::bytea[]);
