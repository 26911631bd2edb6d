-- Assertions: attributed statements about an entity of the knowledge graph. Each is also a memory.

-- name: insert_assertion
-- Insert the assertion of a memory that this transaction stored.
INSERT INTO epistemic_assertions (id, graph_id, entity_id, claim_id, predicate, confidence, proposal_id)
VALUES (:id, :graph, :entity_id, :claim_id, :predicate, :confidence, :proposal_id);

-- name: assertions_page
-- Assertions, the newest first.
SELECT * FROM assertions c
WHERE graph_id = ANY (:graphs::integer[]) AND {is_seen_claim} AND (:id::bytea IS NULL OR id = :id)
  AND (:entity_id::bytea IS NULL OR entity_id = :entity_id) AND (:predicate::text IS NULL OR predicate = :predicate)
  AND (:claims::bytea[] IS NULL OR claim_id = ANY (:claims))
  AND (:speaker::text IS NULL OR speaker = :speaker) AND (:status::text IS NULL OR status = :status)
ORDER BY asserted_at DESC, id LIMIT :limit OFFSET :offset;

-- name: link_assertion
-- Record the claim that an assertion is about.
UPDATE epistemic_assertions SET claim_id = :claim_id WHERE id = :id;

-- name: move_assertions
-- Reassign an entity's assertions, or only `ids`, to another entity; returns their ids.
UPDATE epistemic_assertions SET entity_id = :target
WHERE entity_id = :source AND (:ids::bytea[] IS NULL OR id = ANY (:ids::bytea[]))
RETURNING id;
