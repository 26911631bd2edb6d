-- Summaries of the knowledge graph. An entity has aspects (topics), an aspect has claims
-- (statements); a slot is a group and claim key with all its values.

-- name: candidate_names
-- Names of active entities: those that contain `name` or are part of it, then the most mentioned.
SELECT name FROM {seen_entities} e WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL
ORDER BY position(:name::text IN canonical_name) > 0 OR position(canonical_name IN :name::text) > 0 DESC,
         mentions DESC, canonical_name
LIMIT :limit;

-- name: ranked_entities
-- Active entities, pinned ones first, then the most mentioned; with `latest`, last changed first.
SELECT id::bytea AS id FROM {seen_entities} e
WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL
  AND (:types::text[] IS NULL OR entity_type = ANY (:types::text[]))
  AND (:part::text IS NULL OR position(:part IN canonical_name) > 0)
  AND (pinned_at IS NOT NULL OR (NOT :pinned::boolean AND mentions >= :min_mentions::integer))
ORDER BY CASE WHEN NOT :latest::boolean THEN pinned_at END DESC NULLS LAST,
         CASE WHEN NOT :latest::boolean THEN mentions END DESC, updated_at DESC, canonical_name, id
LIMIT :limit OFFSET :offset;

-- name: entity_summaries
-- Entities with the counts of their mentions and active aspects, claims and links, and their task
-- state.
SELECT e.*, t.status, t.expires_at, t.retention_until, t.completed_at, a.n AS aspects, c.attributes, c.constraints,
       i.incoming, o.outgoing
FROM unnest(:ids::bytea[]) WITH ORDINALITY AS r (id, place) JOIN {seen_entities} e ON e.id = r.id
LEFT JOIN task_meta t ON t.entity_id = e.id
CROSS JOIN LATERAL (SELECT count(*) AS n, array_agg(p.id::bytea) AS ids FROM {seen_aspects} p
                    WHERE p.entity_id = e.id AND p.archived_at IS NULL AND p.graph_id = ANY (:graphs::integer[])) a
CROSS JOIN LATERAL (SELECT count(*) FILTER (WHERE c.kind = 'attribute') AS attributes,
                           count(*) FILTER (WHERE c.kind = 'constraint') AS constraints
                    FROM claims c WHERE c.aspect_id = ANY (a.ids) AND c.status = 'active'
                      AND c.graph_id = ANY (:graphs::integer[]) AND {is_seen_claim}) c
CROSS JOIN LATERAL (SELECT count(*) AS incoming FROM entity_dependencies d
                    WHERE d.target_entity_id = e.id AND d.archived_at IS NULL AND d.graph_id = ANY (:graphs::integer[])
                      AND {is_seen_link} AND (SELECT o.archived_at IS NULL FROM entities o WHERE o.id = d.source_entity_id)) i
CROSS JOIN LATERAL (SELECT count(*) AS outgoing FROM entity_dependencies d
                    WHERE d.source_entity_id = e.id AND d.archived_at IS NULL AND d.graph_id = ANY (:graphs::integer[])
                      AND {is_seen_link} AND (SELECT o.archived_at IS NULL FROM entities o WHERE o.id = d.target_entity_id)) o
ORDER BY r.place;

-- name: slots_of
-- The slots of the given aspects with the numbers of their values; the preview is the most
-- important active one.
SELECT aspect_id, group_key, claim_key, count(*) FILTER (WHERE status = 'active' AND kind = 'attribute') AS attributes,
       count(*) FILTER (WHERE status = 'active' AND kind = 'constraint') AS constraints,
       count(*) FILTER (WHERE status = 'superseded') AS superseded, max(updated_at) AS updated_at,
       (array_agg(left(content, :preview) ORDER BY importance DESC, created_at DESC, version DESC)
            FILTER (WHERE status = 'active'))[1] AS preview
FROM claims_at(:as_of) c WHERE aspect_id = ANY (:aspects::bytea[]) AND graph_id = ANY (:graphs::integer[]) AND {is_seen_claim}
GROUP BY aspect_id, group_key, claim_key ORDER BY group_key, claim_key;

-- name: claims_page
-- Claims of an aspect, newest first; a filter of NULL matches all.
SELECT * FROM claims_at(:as_of) c
WHERE aspect_id = :aspect_id AND graph_id = ANY (:graphs::integer[]) AND {is_seen_claim}
  AND (:group_key::text IS NULL OR group_key = :group_key) AND (:claim_key::text IS NULL OR claim_key = :claim_key)
  AND (:kind::text IS NULL OR kind = :kind) AND (:status::text IS NULL OR status = :status)
  AND (:version::bigint IS NULL OR version = :version)
ORDER BY created_at DESC, version DESC, id LIMIT :limit OFFSET :offset;

-- name: links_page
-- Active links between an entity and other active entities, strongest first.
SELECT d.id, d.dependency_type, d.strength, d.confidence, d.reason, d.source_entity_id, s.name AS source_entity_name,
       d.target_entity_id, t.name AS target_entity_name, d.created_at, d.updated_at, d.aspect_id
FROM entity_dependencies d JOIN entities s ON s.id = d.source_entity_id JOIN entities t ON t.id = d.target_entity_id
WHERE ((d.source_entity_id = :entity_id AND :outgoing::boolean) OR (d.target_entity_id = :entity_id AND :incoming::boolean))
  AND d.graph_id = ANY (:graphs::integer[]) AND s.archived_at IS NULL AND t.archived_at IS NULL
  AND CASE WHEN :as_of::timestamptz IS NULL THEN d.archived_at IS NULL ELSE link_held_at(d, :as_of) END
  AND NOT is_restricted(ARRAY[d.memory_id::bytea]) AND {is_seen_link}
ORDER BY d.strength DESC, d.id LIMIT :limit;

-- name: graph_totals
-- Counts of active rows, and of memories that mention an entity; `used` counts those of them that
-- are a claim or the source of one.
WITH texts AS MATERIALIZED (
    SELECT DISTINCT memory_id FROM memory_entity_mentions
    WHERE graph_id = ANY (:graphs::integer[]) AND (graph_id <> ALL (:foreign::integer[]) OR is_global_text(memory_id))
)
SELECT (SELECT count(*) FROM texts) AS texts,
       (SELECT count(*) FROM texts t WHERE EXISTS (SELECT FROM entity_attributes a WHERE a.id = t.memory_id)
                                        OR EXISTS (SELECT FROM derived_memories d WHERE d.source_id = t.memory_id)) AS used,
       (SELECT coalesce(avg(weight), 0)::float8 FROM {seen_aspects} p
        WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL) AS weight,
       (SELECT count(*) FROM {seen_entities} e WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL) AS entities,
       (SELECT count(*) FROM {seen_aspects} p WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL) AS aspects,
       c.attributes, c.constraints,
       (SELECT count(*) FROM entity_dependencies d
        WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL AND {is_seen_link}) AS links,
       (SELECT count(*) FROM ontology_proposals
        WHERE graph_id = ANY (:graphs::integer[]) AND graph_id <> ALL (:foreign::integer[]) AND status = 'pending') AS pending
FROM (SELECT count(*) FILTER (WHERE status = 'active' AND kind = 'attribute') AS attributes,
             count(*) FILTER (WHERE status = 'active' AND kind = 'constraint') AS constraints
      FROM claims c WHERE graph_id = ANY (:graphs::integer[]) AND {is_seen_claim}) c;

-- name: same_names
-- Canonical names that several active entities have, the most frequent first.
SELECT canonical_name, array_agg(id::bytea ORDER BY id) AS ids, array_agg(entity_type ORDER BY id) AS types
FROM {seen_entities} e WHERE graph_id = ANY (:graphs::integer[]) AND archived_at IS NULL
GROUP BY canonical_name HAVING count(*) > 1 ORDER BY count(*) DESC, canonical_name LIMIT :limit;
