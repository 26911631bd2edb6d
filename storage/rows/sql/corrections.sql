-- A successor's `corrects` names the memories that it replaces. One of those is `replaced` on its home
-- if the successor is of the same agent, and `corrected` otherwise. Any other `superseded_by` is final
-- here, as for an abandoned turn, an earlier wording of a file, a claim that has ended with its source text, or a
-- copy that has come with the mark of its home.
-- A name may be a former id of a memory that has moved. Only its home knows that id, so the memory is `replaced` there.
-- The copy of a memory that a colleague had corrected has a final mark until a correction of it is in force here.

-- name: involved
-- The successors, and the memories that are marked because of one.
SELECT id, corrects, corrected OR replaced AS is_marked FROM memories
WHERE (superseded_by IS NOT NULL AND (corrected OR replaced)) OR corrects IS NOT NULL;

-- name: verdicts
-- For each memory that has or had one of these ids, the present mark and the oldest successor in force; one that
-- is older than the memory, such as a restored value of a claim, comes last. A colleague's successor
-- counts only while it is shared, and on the memory's home only if the author can read it or has retired. Peers know that only for a group.
-- Of two memories that name each other, the newer version wins; where marks change versions, the newer memory does.
-- A claim that announces a change comes into force on its date, unless it is called off first. Another plan ends at once.
SELECT o.id, o.agent_id, EXISTS (SELECT FROM live_rows l WHERE l.id = o.id OFFSET 0) AS is_live, n.expires_at,
       o.superseded_by, o.superseded_at, o.replaced, o.corrected,
       n.id AS successor, CASE WHEN n.id IS NOT NULL THEN greatest(n.created_at, o.created_at, o.held_from, n.starts_at) END AS since,
       coalesce(n.agent_id = o.agent_id OR o.id::bytea <> ALL (n.corrects), false) AS is_own,
       n.id IS NULL AND o.user_id IS NOT NULL AND EXISTS (
           SELECT FROM tombstones t WHERE t.memory_id = o.superseded_by AND t.cause <> 'supersede' OFFSET 0) AS is_final
FROM memories o LEFT JOIN LATERAL (
    SELECT c.id, c.agent_id, c.created_at, c.expires_at, c.corrects, plan.starts_at
    FROM (SELECT s.id, s.created_at, s.first_hlc, s.former_ids FROM (
              SELECT id, created_at, first_hlc, former_ids FROM memories
              WHERE corrects && array_prepend(o.id::bytea, o.former_ids) AND corrects IS NOT NULL AND id <> o.id OFFSET 0) s
          ORDER BY s.created_at < o.created_at, s.created_at, s.first_hlc, s.id OFFSET 0) s
    CROSS JOIN LATERAL (
        SELECT c.id, c.agent_id, c.created_at, c.expires_at, c.corrects, c.superseded_at FROM live_rows c
        WHERE c.id = s.id AND c.user_id IS NOT DISTINCT FROM o.user_id
          AND o.kind = 'cell' AND o.source_type IS DISTINCT FROM 'store-item'
          AND NOT (coalesce(o.corrects && array_prepend(c.id::bytea, s.former_ids), false) AND
                   CASE WHEN c.agent_id = o.agent_id OR (o.user_id IS NOT NULL AND coalesce(o.former_ids, s.former_ids) IS NOT NULL)
                   THEN (o.first_hlc, o.id) > (c.first_hlc, c.id) ELSE (o.hlc, o.id) > (c.hlc, c.id) END)
          AND CASE WHEN c.agent_id = o.agent_id
              THEN c.visibility <> 'archived' AND (c.expires_at IS NULL OR c.expires_at > :now)
                   AND (o.project_id IS NULL OR c.project_id = o.project_id)
              ELSE {corrects_colleagues} AND c.project_id IS NOT DISTINCT FROM o.project_id
                   AND o.visibility = 'global' AND NOT EXISTS (
                  SELECT FROM agents a LEFT JOIN agents b ON b.agent_id = c.agent_id
                  LEFT JOIN agent_cards card ON (card.agent_id, card.project_id) = (c.agent_id, c.project_id)
                  WHERE a.agent_id = o.agent_id AND NOT a.retired AND NOT coalesce(a.project_id IS NOT DISTINCT FROM o.project_id AND (
                      a.read_policy = 'shared'
                      OR (a.read_policy = 'group' AND a.policy_group = coalesce(b.policy_group, card.policy_group))), false))
                   AND NOT EXISTS (
                  SELECT FROM agent_cards author
                  LEFT JOIN agent_cards card ON (card.agent_id, card.project_id) = (c.agent_id, c.project_id)
                  WHERE (author.agent_id, author.project_id) = (o.agent_id, o.project_id) AND author.reads_only_group
                    AND author.policy_group IS DISTINCT FROM card.policy_group)
              END
        OFFSET 0
    ) c
    LEFT JOIN LATERAL (
        SELECT first_moment(a.holds_from) AS starts_at FROM entity_attributes a
        WHERE a.id = c.id AND first_moment(a.holds_from) > c.created_at
          AND NOT EXISTS (SELECT FROM entity_attributes b WHERE b.id = o.id AND first_moment(b.holds_from) > c.created_at)
    ) plan ON true
    WHERE plan.starts_at IS NULL OR plan.starts_at <= least(:now, c.superseded_at)
    ORDER BY s.created_at < o.created_at, s.created_at, s.first_hlc, s.id LIMIT 1
) n ON true
WHERE o.id = ANY (:ids::bytea[] || ARRAY(
      SELECT id::bytea FROM memories WHERE former_ids && :ids::bytea[] AND former_ids IS NOT NULL))
  AND (o.superseded_by IS NULL OR (coalesce(o.source_id, '') NOT LIKE ALL (ARRAY['abandoned:%', 'past:%']) AND (
      o.corrected OR o.replaced OR (
          n.corrects && o.former_ids AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = o.superseded_by OFFSET 0)))));

-- name: removed
-- Those of the corrections that were forgotten here, or are deleted or archived under each id that they have.
SELECT given.id FROM unnest(:ids::bytea[]) AS given (id) CROSS JOIN LATERAL (
    SELECT bool_and(deleted_at IS NOT NULL OR visibility = 'archived') AS are_hidden FROM (
        SELECT deleted_at, visibility FROM memories WHERE id = given.id
        UNION ALL
        SELECT deleted_at, visibility FROM memories WHERE former_ids @> ARRAY[given.id] AND former_ids IS NOT NULL) m) here
WHERE here.are_hidden
   OR EXISTS (SELECT FROM tombstones t WHERE t.memory_id = given.id AND t.cause <> 'supersede' OFFSET 0);

-- name: unnamed
-- Memories of this node's agents that came here superseded by a live one of their agent, oldest first, with that successor.
-- The subquery has the condition of the index `memories_corrections`, so that no larger index is chosen.
SELECT o.id, o.superseded_by
FROM (SELECT * FROM memories WHERE superseded_by IS NOT NULL OR corrects IS NOT NULL OFFSET 0) o
WHERE o.superseded_by IS NOT NULL AND NOT o.corrected AND NOT o.replaced AND o.kind = 'cell'
  AND coalesce(o.source_type, '') NOT IN ('consolidation', 'store-item')
  AND coalesce(o.source_id, '') NOT LIKE ALL (ARRAY['abandoned:%', 'past:%'])
  AND EXISTS (SELECT FROM agents a WHERE a.agent_id = o.agent_id)
  AND EXISTS (SELECT FROM live_rows c
              WHERE c.id = o.superseded_by AND c.id <> o.id AND c.agent_id = o.agent_id
                AND c.user_id IS NOT DISTINCT FROM o.user_id AND (o.project_id IS NULL OR c.project_id = o.project_id)
                AND c.visibility <> 'archived' AND (c.expires_at IS NULL OR c.expires_at > :now) OFFSET 0)
  AND NOT EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = o.id OFFSET 0)
ORDER BY o.superseded_at, o.first_hlc;

-- name: confirm_arrived
-- Note that memories came here superseded by a successor of their agent that names them.
UPDATE memories o SET replaced = true
WHERE o.id = ANY (:ids::bytea[]) AND NOT o.replaced AND NOT o.corrected AND EXISTS (
    SELECT FROM memories c WHERE c.id = o.superseded_by AND c.agent_id = o.agent_id AND o.id::bytea = ANY (c.corrects) OFFSET 0);

-- name: set_names
-- Change what a memory names; its version stays.
UPDATE memories SET corrects = :names WHERE id = :id;

-- name: keep_ended
-- Make the marks of these memories final.
UPDATE memories SET replaced = false WHERE id = ANY (:ids::bytea[]) AND replaced;

-- name: earlier_versions
-- The memories that these have superseded, also in several steps, without those that are forgotten.
WITH RECURSIVE chain (id) AS (
    SELECT unnest((SELECT :ids::bytea[]))
    UNION
    SELECT m.id::bytea FROM chain c CROSS JOIN LATERAL (
        SELECT id FROM memories WHERE superseded_by = c.id AND superseded_by IS NOT NULL OFFSET 0) m
)
SELECT id, EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = c.id OFFSET 0) AS is_derived
FROM (SELECT id FROM chain EXCEPT SELECT unnest((SELECT :ids::bytea[]))) c
WHERE NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = c.id OFFSET 0);

-- name: superseded_only_by
-- Those of the live memories that are current again once `gone` are removed.
SELECT o.id FROM memories o
WHERE o.id = ANY (:ids::bytea[]) AND o.id <> ALL (:gone::bytea[]) AND (o.corrected OR o.replaced)
  AND EXISTS (SELECT FROM live_rows l WHERE l.id = o.id OFFSET 0)
  AND NOT EXISTS (
      SELECT FROM live_rows c
      WHERE c.corrects @> ARRAY[o.id::bytea] AND c.corrects IS NOT NULL AND c.id <> ALL (:gone::bytea[])
        AND c.visibility <> 'archived' AND (c.expires_at IS NULL OR c.expires_at > :now) OFFSET 0);

-- name: own_successors
-- The memories of an agent that name one, deleted ones included.
SELECT id FROM memories WHERE corrects @> ARRAY[:id::bytea] AND corrects IS NOT NULL AND agent_id = :agent_id;

-- name: mark
-- Mark locked rows as superseded, or as current for a successor of NULL; their versions stay. One whose
-- text was stored again meanwhile loses its hash, which is unique among current memories.
UPDATE memories m
SET superseded_by = v.successor, superseded_at = v.since, corrected = v.successor IS NOT NULL AND NOT v.is_own,
    replaced = v.is_own,
    content_hash = CASE WHEN v.successor IS NOT NULL OR m.dated OR m.source_id IS NOT NULL OR NOT EXISTS (
        SELECT FROM memories e
        WHERE e.content_hash = m.content_hash AND user_key(e.user_id) = user_key(m.user_id) AND e.id <> m.id
          AND e.agent_id IS NOT DISTINCT FROM m.agent_id AND e.kind = 'cell' AND e.source_id IS NULL
          AND e.deleted_at IS NULL AND e.visibility <> 'archived' AND (e.dated OR e.superseded_by IS NULL)
    ) AND NOT EXISTS (
        SELECT FROM memories e
        WHERE e.id = ANY (:ids::bytea[]) AND e.id > m.id AND (e.content_hash, e.agent_id) = (m.content_hash, m.agent_id)
    ) THEN m.content_hash END
FROM unnest(:ids::bytea[], :successors::bytea[], :times::timestamptz[], :own::boolean[])
     AS v (id, successor, since, is_own)
WHERE m.id = v.id;

-- name: claims
-- The corrections in force that name any of these memories.
SELECT c.agent_id, c.project_id, c.user_id, c.corrects FROM live_rows c
WHERE c.corrects && :ids::bytea[] AND c.corrects IS NOT NULL AND {corrects_colleagues};

-- name: siblings
-- The current shared corrections that replace one of `named`, or anything that one of `ids` replaces.
SELECT c.* FROM (
    SELECT id FROM memories WHERE corrects IS NOT NULL AND corrects && (
        SELECT :named::bytea[] || ARRAY(SELECT unnest(m.corrects) FROM memories m WHERE m.id = ANY (:ids::bytea[])))
    OFFSET 0
) found CROSS JOIN LATERAL (
    SELECT * FROM live_rows l
    WHERE l.id = found.id AND l.superseded_by IS NULL AND memory_shared(l, l.project_id, :now) OFFSET 0
) c;
