-- Proposals: pending and past operations on the knowledge graph.

-- name: insert_proposals
-- Insert proposals. Each column is passed as an array, so that a batch is one statement.
INSERT INTO ontology_proposals (id, graph_id, operation, status, payload, confidence, rationale, evidence, risk,
                                source_kind, source_id, source_path, source_root, created_by, settled_by, result,
                                memory_ids, created_at, updated_at)
SELECT p.id, :graph, p.operation, p.status, p.payload::json, p.confidence, p.rationale, p.evidence::json, p.risk,
       p.source_kind, p.source_id, p.source_path, p.source_root, p.created_by, p.settled_by, p.result::json,
       coalesce((SELECT array_agg(decode(m, 'hex')) FROM unnest(string_to_array(p.memory_ids, ',')) AS m), '{}'), :now, :now
FROM unnest(:ids::bytea[], :operations::text[], :statuses::text[], :payloads::text[], :confidences::real[],
            :rationales::text[], :evidences::text[], :risks::text[], :source_kinds::text[], :source_ids::text[],
            :source_paths::text[], :source_roots::text[], :created_bys::text[], :settled_bys::text[],
            :results::text[], :memory_ids::text[])
    AS p (id, operation, status, payload, confidence, rationale, evidence, risk, source_kind, source_id, source_path,
          source_root, created_by, settled_by, result, memory_ids);

-- name: proposals_by_ids
-- Proposals by id. Of a foreign graph, only those that concern texts, all of which are global.
SELECT * FROM ontology_proposals
WHERE id = ANY (:ids::bytea[]) AND graph_id = ANY (:graphs::integer[]) AND NOT is_restricted(memory_ids)
  AND (graph_id <> ALL (:foreign::integer[]) OR (SELECT bool_and(is_global_text(quoted)) FROM unnest(memory_ids) quoted));

-- name: proposals_made_of
-- Proposals whose source is a memory.
SELECT * FROM ontology_proposals
WHERE memory_ids @> ARRAY[:memory_id::bytea] AND source_id = :text AND graph_id = ANY (:graphs::integer[])
  AND NOT is_restricted(memory_ids) ORDER BY created_at, id;

-- name: pending_from
-- Pending proposals whose source is a memory.
SELECT * FROM ontology_proposals WHERE memory_ids @> ARRAY[:memory_id::bytea] AND status = 'pending';

-- name: proposals_page
-- Proposals, last changed first.
SELECT * FROM ontology_proposals
WHERE graph_id = ANY (:graphs::integer[]) AND (:status::text IS NULL OR status = :status)
  AND (:operation::text IS NULL OR operation = :operation) AND {is_unrestricted_proposal}
ORDER BY updated_at DESC, id LIMIT :limit OFFSET :offset;

-- name: count_proposals
-- The number of rows on all pages of `proposals_page`.
SELECT count(*) FROM ontology_proposals
WHERE graph_id = ANY (:graphs::integer[]) AND (:status::text IS NULL OR status = :status)
  AND (:operation::text IS NULL OR operation = :operation) AND {is_unrestricted_proposal};

-- name: graphs_of_users
-- The readable graphs of an agent's users that have proposals, except of those who are restricted or being erased.
-- OFFSET keeps the planner from opening the graphs of every user.
SELECT graph_id, user_id FROM (
    SELECT graph_id, user_id FROM graphs g
    WHERE agent_id = :agent_id AND user_id IS NOT NULL
      AND EXISTS (SELECT FROM ontology_proposals p
                  WHERE p.graph_id = g.graph_id AND (:status::text IS NULL OR p.status = :status))
    OFFSET 0
) g
WHERE graph_id = ANY (open_graphs(:agent_id, :project_id::bytea, :projects::bytea[], :confined, g.user_id, false))
  AND user_digest(user_id) NOT IN (
      SELECT user_digest FROM scopes
      WHERE user_digest IS NOT NULL AND owner_id IN (:agent_id, :project_id) AND (restricted OR open_epoch IS NULL));

-- name: settle_proposal
-- Store the outcome of a pending proposal.
UPDATE ontology_proposals
SET status = :status, settled_by = :settled_by, result = :result::text::json, memory_ids = :memory_ids, updated_at = :now
WHERE id = :id AND status = 'pending';

-- name: pending_entities
-- Name and type of the entities that the newest pending proposals create.
SELECT payload->>'name' AS name, coalesce(payload->>'entity_type', 'unknown') AS entity_type FROM ontology_proposals
WHERE graph_id = ANY (:graphs::integer[]) AND status = 'pending' AND operation = 'create_entity'
  AND payload->>'name' IS NOT NULL
ORDER BY updated_at DESC LIMIT 2000;
