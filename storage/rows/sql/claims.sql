-- Claims: statements about an entity of the knowledge graph, grouped by topic into aspects. A slot
-- (aspect, kind, group key, claim key) contains the versions of one statement.

-- name: insert_claims
-- Insert the claims of memories that this transaction stored.
INSERT INTO entity_attributes (id, graph_id, aspect_id, kind, group_key, claim_key, confidence, version,
                               version_root_id, previous_attribute_id, proposal_id, holds_from, holds_until)
SELECT r.id, :graph, r.aspect_id, r.kind, r.group_key, r.claim_key, r.confidence, r.version, r.version_root_id,
       r.previous_attribute_id, r.proposal_id, r.holds_from, r.holds_until
FROM unnest(:id::bytea[], :aspect_id::bytea[], :kind::text[], :group_key::text[], :claim_key::text[], :confidence::real[],
            :version::integer[], :version_root_id::bytea[], :previous_attribute_id::bytea[], :proposal_id::bytea[],
            :holds_from::text[], :holds_until::text[])
    AS r (id, aspect_id, kind, group_key, claim_key, confidence, version, version_root_id, previous_attribute_id,
          proposal_id, holds_from, holds_until);

-- name: claim_by_id
-- A claim in any state.
SELECT * FROM claims WHERE id = :id AND graph_id = ANY (:graphs::integer[]);

-- name: stated_in
-- The current claims that quote a text.
SELECT c.* FROM derived_memories d JOIN claims c ON c.id = d.memory_id
WHERE d.source_id = :source::bytea AND d.is_quoted AND c.status = 'active' AND c.graph_id = ANY (:graphs::integer[])
ORDER BY c.id;

-- name: values_of
-- The active claims and the newest claim of each slot with these aspects and keys, newest first.
SELECT * FROM (
    SELECT *, max(version) OVER (PARTITION BY aspect_id, kind, group_key, claim_key) AS newest FROM claims
    WHERE aspect_id = ANY (:aspects::bytea[]) AND claim_key = ANY (:keys::text[]) AND graph_id = ANY (:graphs::integer[])
) v WHERE status = 'active' OR version = newest ORDER BY version DESC, created_at DESC, id;

-- name: history_of
-- The active and superseded values of a slot, in the order in which they became true.
SELECT * FROM claims
WHERE (aspect_id, kind, group_key, claim_key) = (:aspect_id::bytea, :kind::text, :group_key::text, :claim_key::text)
  AND graph_id = ANY (:graphs::integer[]) AND status <> 'deleted'
ORDER BY created_at, version;

-- name: active_of
-- The active claims of the given aspects.
SELECT * FROM claims_at(:as_of) c
WHERE aspect_id = ANY (:aspects::bytea[]) AND graph_id = ANY (:graphs::integer[]) AND status = 'active' AND {is_seen_claim}
ORDER BY id;

-- name: count_active
-- The numbers of active claims of the given aspects.
SELECT aspect_id::bytea, count(*) FROM claims WHERE aspect_id = ANY (:aspects::bytea[]) AND status = 'active'
GROUP BY aspect_id;

-- name: move_claims
-- Reassign an aspect's claims, or only `ids`, to another aspect; returns their ids.
UPDATE entity_attributes SET aspect_id = :target
WHERE aspect_id = :source AND (:ids::bytea[] IS NULL OR id = ANY (:ids::bytea[]))
RETURNING id;

-- name: is_hidden
-- Whether the aspect or the entity of a claim is archived.
SELECT p.archived_at IS NOT NULL OR e.archived_at IS NOT NULL
FROM entity_aspects p JOIN entities e ON e.id = p.entity_id WHERE p.id = :aspect_id;

-- name: insert_contradictions
-- Insert contradictions.
INSERT INTO ontology_contradictions (id, graph_id, left_id, right_id, reason, detected_at)
SELECT r.id, :graph, least(r.one, r.other), greatest(r.one, r.other), r.reason, r.now
FROM unnest(:id::bytea[], :one::bytea[], :other::bytea[], :reason::text[], :now::timestamptz[])
    AS r (id, one, other, reason, now);

-- name: contradictions
-- Contradictions, newest first. A contradiction is resolved once either claim is not active.
SELECT c.id, c.left_id, c.right_id, l.content AS left_content, r.content AS right_content, c.reason, c.detected_at,
       s.resolution
FROM ontology_contradictions c JOIN claims l ON l.id = c.left_id JOIN claims r ON r.id = c.right_id
CROSS JOIN LATERAL (SELECT CASE
    WHEN l.superseded_by = r.id OR r.superseded_by = l.id THEN 'superseded by newer claim'
    WHEN l.status <> 'active' OR r.status <> 'active' THEN 'one competing claim is no longer active'
    END AS resolution) s
WHERE c.graph_id = ANY (:graphs::integer[]) AND (:id::bytea IS NULL OR c.id = :id)
  AND (c.graph_id <> ALL (:foreign::integer[]) OR is_global_text(c.left_id) AND is_global_text(c.right_id))
  AND (:claims::bytea[] IS NULL OR c.left_id = ANY (:claims) OR c.right_id = ANY (:claims))
  AND (:resolved::boolean IS NULL OR (s.resolution IS NOT NULL) = :resolved)
ORDER BY c.detected_at DESC, c.id LIMIT :limit OFFSET :offset;
