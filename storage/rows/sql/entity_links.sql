-- Directed links between entities of the knowledge graph.

-- name: put_links
-- Insert links, or update and reactivate those with the same source, target and type.
INSERT INTO entity_dependencies (id, graph_id, source_entity_id, target_entity_id, dependency_type, strength,
                                 confidence, reason, memory_id, proposal_id, created_at, updated_at, aspect_id)
SELECT r.id, :graph, r.source, r.target, r.type, r.strength, r.confidence, r.reason, r.memory_id, r.proposal_id,
       r.created_at, r.updated_at, r.aspect_id
FROM unnest(:id::bytea[], :source_entity_id::bytea[], :target_entity_id::bytea[], :dependency_type::text[],
            :strength::real[], :confidence::real[], :reason::text[], :memory_id::bytea[], :proposal_id::bytea[],
            :created_at::timestamptz[], :updated_at::timestamptz[], :aspect_id::bytea[])
    AS r (id, source, target, type, strength, confidence, reason, memory_id, proposal_id, created_at, updated_at, aspect_id)
ON CONFLICT (source_entity_id, target_entity_id, dependency_type) DO UPDATE
    SET strength = excluded.strength, confidence = excluded.confidence, reason = excluded.reason,
        memory_id = excluded.memory_id, aspect_id = excluded.aspect_id,
        proposal_id = excluded.proposal_id, updated_at = excluded.updated_at, archived_at = NULL, archived_by = NULL,
        archive_reason = NULL;

-- name: links_between
-- Links by source, target and type, archived ones included.
SELECT d.* FROM unnest(:sources::bytea[], :targets::bytea[], :types::text[]) AS k (source, target, type)
JOIN entity_dependencies d
    ON d.source_entity_id = k.source AND d.target_entity_id = k.target AND d.dependency_type = k.type;

-- name: link_by_id
-- A link, also an archived one.
SELECT * FROM entity_dependencies d WHERE id = :id AND graph_id = ANY (:graphs::integer[])
  AND NOT is_restricted(ARRAY[d.memory_id::bytea]) AND {is_seen_link};

-- name: links_of
-- All links of an entity.
SELECT * FROM entity_dependencies
WHERE (source_entity_id = :entity_id OR target_entity_id = :entity_id) AND graph_id = ANY (:graphs::integer[])
ORDER BY id;

-- name: update_links
-- Store the fields of links that operations can change.
UPDATE entity_dependencies d
SET source_entity_id = r.source, target_entity_id = r.target, dependency_type = r.type, strength = r.strength,
    confidence = r.confidence, reason = r.reason, archived_at = r.archived_at, archived_by = r.archived_by,
    archive_reason = r.archive_reason, memory_id = r.memory_id, proposal_id = r.proposal_id, updated_at = r.updated_at,
    aspect_id = r.aspect_id
FROM unnest(:id::bytea[], :source_entity_id::bytea[], :target_entity_id::bytea[], :dependency_type::text[],
            :strength::real[], :confidence::real[], :reason::text[], :archived_at::timestamptz[], :archived_by::text[],
            :archive_reason::text[], :memory_id::bytea[], :proposal_id::bytea[], :updated_at::timestamptz[], :aspect_id::bytea[])
    AS r (id, source, target, type, strength, confidence, reason, archived_at, archived_by, archive_reason, memory_id,
          proposal_id, updated_at, aspect_id)
WHERE d.id = r.id;

-- name: link_exists
-- Whether a link with this source, target and type exists.
SELECT EXISTS (SELECT FROM entity_dependencies
               WHERE (source_entity_id, target_entity_id, dependency_type) = (:source::bytea, :target::bytea, :link_type));

-- name: history_of_link
-- The changes of a link, the oldest first.
SELECT event, dependency_type, source_entity_id, target_entity_id, reason, previous_reason, proposal_id, created_at
FROM entity_dependency_history WHERE dependency_id = :id AND graph_id = ANY (:graphs::integer[]) ORDER BY id;

-- name: end_with_sources
-- Archive the active links that were derived from these memories.
UPDATE entity_dependencies SET archived_at = :at, archived_by = :actor, archive_reason = :reason
WHERE memory_id = ANY (:sources::bytea[]) AND archived_at IS NULL;

-- name: resume_with_sources
-- Undo `end_with_sources`.
UPDATE entity_dependencies SET archived_at = NULL, archived_by = NULL, archive_reason = NULL
WHERE memory_id = ANY (:sources::bytea[]) AND archive_reason = :reason;

-- name: links_of_claims
-- The links from texts that may say the same as one of the claims: they join its entity to one that it names.
-- A private claim of the general graph has only the links from private texts.
SELECT a.id::bytea AS claim_id, l.id::bytea, l.dependency_type, other.name AS other_name, l.archived_at, l.archive_reason,
       s.created_at AS said_at
FROM entity_attributes a JOIN memories m ON m.id = a.id JOIN entity_aspects p ON p.id = a.aspect_id
JOIN entity_dependencies l ON l.source_entity_id = p.entity_id OR l.target_entity_id = p.entity_id
JOIN entities other ON other.id = CASE l.source_entity_id WHEN p.entity_id THEN l.target_entity_id ELSE l.source_entity_id END
JOIN live_rows s ON s.id = l.memory_id
WHERE a.id = ANY (:ids::bytea[]) AND position(split_part(other.canonical_name, ' ', 1) IN m.normalized_content) > 0
  AND (m.visibility = 'global' OR m.user_id IS NOT NULL OR s.visibility <> 'global')
ORDER BY l.id;

-- name: resume_links
-- Make archived links active again.
UPDATE entity_dependencies SET archived_at = NULL, archived_by = NULL, archive_reason = NULL WHERE id = ANY (:ids::bytea[]);

-- name: archive_links
-- Archive links by id.
UPDATE entity_dependencies SET archived_at = :now, archived_by = :actor, archive_reason = :reason, updated_at = :now
WHERE id = ANY (:ids::bytea[]);
