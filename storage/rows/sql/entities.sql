-- Entities of the knowledge graph, their aliases, and their aspects, which group claims by topic.

-- name: insert_entities
-- Insert entities; each column is passed as an array.
INSERT INTO entities (id, graph_id, name, canonical_name, entity_type, description, pinned_at, proposal_id, created_at,
                      updated_at, source_id)
SELECT r.id, :graph, r.name, r.canonical_name, r.entity_type, r.description, r.pinned_at, r.proposal_id, r.created_at,
       r.updated_at, r.source_id
FROM unnest(:id::bytea[], :name::text[], :canonical_name::text[], :entity_type::text[], :description::text[],
            :pinned_at::timestamptz[], :proposal_id::bytea[], :created_at::timestamptz[], :updated_at::timestamptz[],
            :source_id::bytea[])
    AS r (id, name, canonical_name, entity_type, description, pinned_at, proposal_id, created_at, updated_at, source_id);

-- name: entity_by_id
-- An entity by id, also an archived one.
SELECT * FROM {seen_entities} e WHERE id = :id AND graph_id = ANY (:graphs::integer[]);

-- name: entities_named
-- Active entities by canonical name, then by alias; `wanted` is the name that matched.
SELECT e.*, e.canonical_name AS wanted, false AS is_alias FROM {seen_entities} e
WHERE e.graph_id = ANY (:graphs::integer[]) AND e.canonical_name = ANY (:names::text[]) AND e.archived_at IS NULL
UNION ALL
SELECT e.*, a.canonical_alias, true FROM {seen_aliases} a JOIN {seen_entities} e ON e.id = a.entity_id AND e.archived_at IS NULL
WHERE a.graph_id = ANY (:graphs::integer[]) AND a.canonical_alias = ANY (:names::text[])
ORDER BY is_alias, id;

-- name: entities_of_users
-- Those of the entities that are in a user's graph.
SELECT e.id FROM entities e JOIN graphs g USING (graph_id)
WHERE e.id = ANY (:ids::bytea[]) AND g.user_id IS NOT NULL;

-- name: update_entities
-- Store the fields of entities that operations can change.
UPDATE entities e
SET name = r.name, canonical_name = r.canonical_name, entity_type = r.entity_type, description = r.description,
    pinned_at = r.pinned_at, archived_at = r.archived_at, archived_by = r.archived_by,
    archive_reason = r.archive_reason, proposal_id = r.proposal_id, updated_at = r.updated_at, source_id = r.source_id
FROM unnest(:id::bytea[], :name::text[], :canonical_name::text[], :entity_type::text[], :description::text[],
            :pinned_at::timestamptz[], :archived_at::timestamptz[], :archived_by::text[], :archive_reason::text[],
            :proposal_id::bytea[], :updated_at::timestamptz[], :source_id::bytea[])
    AS r (id, name, canonical_name, entity_type, description, pinned_at, archived_at, archived_by, archive_reason,
          proposal_id, updated_at, source_id)
WHERE e.id = r.id;

-- name: insert_alias
-- Insert an alias; no row when another entity has it.
INSERT INTO entity_aliases (id, graph_id, entity_id, alias, canonical_alias, proposal_id, created_at, source_id)
VALUES (:id, :graph, :entity_id, :alias, :canonical_alias, :proposal_id, :now, :source_id)
ON CONFLICT DO NOTHING
RETURNING id;

-- name: delete_alias
-- Delete an alias of an entity.
DELETE FROM entity_aliases WHERE id = :id AND entity_id = :entity_id;

-- name: aliases_of
-- The aliases of an entity, by name.
SELECT id, alias, proposal_id, created_at FROM {seen_aliases} a WHERE entity_id = :entity_id ORDER BY canonical_alias;

-- name: move_aliases
-- Reassign an entity's aliases, or only `ids`, to another entity; returns their ids.
UPDATE entity_aliases SET entity_id = :target
WHERE entity_id = :source AND (:ids::bytea[] IS NULL OR id = ANY (:ids::bytea[]))
RETURNING id;

-- name: insert_aspects
-- Insert aspects.
INSERT INTO entity_aspects (id, graph_id, entity_id, name, canonical_name, weight, proposal_id, created_at, updated_at)
SELECT r.id, :graph, r.entity_id, r.name, r.canonical_name, r.weight, r.proposal_id, r.created_at, r.updated_at
FROM unnest(:id::bytea[], :entity_id::bytea[], :name::text[], :canonical_name::text[], :weight::real[],
            :proposal_id::bytea[], :created_at::timestamptz[], :updated_at::timestamptz[])
    AS r (id, entity_id, name, canonical_name, weight, proposal_id, created_at, updated_at);

-- name: aspects_of
-- All aspects of the given entities, archived ones included, by weight.
SELECT * FROM {seen_aspects} p WHERE entity_id = ANY (:entities::bytea[]) AND graph_id = ANY (:graphs::integer[])
ORDER BY weight DESC, canonical_name;

-- name: update_aspects
-- Store the fields of aspects that operations can change.
UPDATE entity_aspects p
SET entity_id = r.entity_id, name = r.name, canonical_name = r.canonical_name, weight = r.weight,
    archived_at = r.archived_at, archived_by = r.archived_by, archive_reason = r.archive_reason,
    proposal_id = r.proposal_id, updated_at = r.updated_at
FROM unnest(:id::bytea[], :entity_id::bytea[], :name::text[], :canonical_name::text[], :weight::real[],
            :archived_at::timestamptz[], :archived_by::text[], :archive_reason::text[], :proposal_id::bytea[],
            :updated_at::timestamptz[])
    AS r (id, entity_id, name, canonical_name, weight, archived_at, archived_by, archive_reason, proposal_id, updated_at)
WHERE p.id = r.id;
