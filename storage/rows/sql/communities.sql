-- Communities: groups of entities of the knowledge graph that are densely linked with each other.

-- name: changed_links
-- Graphs whose active links changed since their communities were detected. `state` is a fingerprint
-- of the links, for `set_detected`.
SELECT g.graph_id, l.state FROM graphs g CROSS JOIN LATERAL (
    SELECT concat_ws(' ', count(*), max(d.updated_at)) AS state FROM entity_dependencies d
    JOIN entities s ON s.id = d.source_entity_id AND s.archived_at IS NULL
    JOIN entities t ON t.id = d.target_entity_id AND t.archived_at IS NULL
    WHERE d.graph_id = g.graph_id AND d.archived_at IS NULL) l
WHERE g.graph_id = ANY (:graphs::integer[]) AND l.state IS DISTINCT FROM coalesce(g.detected_links, '0');

-- name: linked_pairs
-- Linked active entities of one graph with the strength of all their links, the strongest first.
SELECT least(d.source_entity_id, d.target_entity_id)::bytea AS one, greatest(d.source_entity_id, d.target_entity_id)::bytea AS other,
       sum(d.strength * d.confidence)::float8 AS weight
FROM entity_dependencies d JOIN entities s ON s.id = d.source_entity_id AND s.archived_at IS NULL
JOIN entities t ON t.id = d.target_entity_id AND t.archived_at IS NULL
WHERE d.graph_id = :graph AND d.archived_at IS NULL AND s.graph_id = :graph AND t.graph_id = :graph
GROUP BY 1, 2 ORDER BY weight DESC, 1, 2 LIMIT :limit;

-- name: put_members
-- Upsert the community of each entity; `created_at` is kept if the community is unchanged.
INSERT INTO entity_communities AS c (entity_id, graph_id, community_id, created_at, updated_at)
SELECT e.id, e.graph_id, m.community_id, :now, :now
FROM unnest(:ids::bytea[], :communities::bytea[]) AS m (id, community_id)
JOIN entities e ON e.id = m.id AND e.graph_id = :graph
ON CONFLICT (entity_id) DO UPDATE SET
    created_at = CASE WHEN c.community_id = excluded.community_id THEN c.created_at ELSE excluded.created_at END,
    community_id = excluded.community_id, updated_at = excluded.updated_at;

-- name: drop_former
-- Delete the members of a graph's communities that the last detection did not find.
DELETE FROM entity_communities WHERE graph_id = :graph AND updated_at < :now;

-- name: set_detected
-- Store the fingerprint of the links from which the communities of a graph were detected.
UPDATE graphs SET detected_links = :state WHERE graph_id = :graph;

-- name: communities
-- Communities, largest first, with the names of their most strongly linked members. `cohesion` is
-- the share of the members' link strength that stays inside the community.
WITH members AS MATERIALIZED (
    SELECT c.entity_id, c.community_id, c.created_at, c.updated_at, e.name FROM entity_communities c
    JOIN {seen_entities} e ON e.id = c.entity_id AND e.archived_at IS NULL WHERE c.graph_id = ANY (:graphs::integer[])
), ties AS (
    SELECT s.entity_id AS source, t.entity_id AS target, s.community_id, d.dependency_type,
           d.strength * d.confidence AS weight, s.community_id = t.community_id AS is_inside, t.community_id AS other_id
    FROM entity_dependencies d JOIN members s ON s.entity_id = d.source_entity_id
    JOIN members t ON t.entity_id = d.target_entity_id WHERE d.archived_at IS NULL AND {is_seen_link}
), ends AS (
    SELECT source AS entity_id, community_id, dependency_type, weight, is_inside FROM ties
    UNION ALL SELECT target, other_id, dependency_type, weight, is_inside FROM ties
), degrees AS (
    SELECT entity_id, sum(weight) AS weight, sum(weight) FILTER (WHERE is_inside) AS inside FROM ends GROUP BY entity_id
), types AS (
    SELECT community_id, array_agg(dependency_type ORDER BY n DESC, dependency_type) AS types FROM (
        SELECT community_id, dependency_type, count(*) AS n FROM ends WHERE is_inside GROUP BY 1, 2) u GROUP BY community_id
)
SELECT m.community_id::bytea AS id, count(*) AS member_count,
       (array_agg(m.name ORDER BY d.weight DESC NULLS LAST, m.name))[1 : :names] AS members,
       (SELECT t.types[1 : :names] FROM types t WHERE t.community_id = m.community_id) AS link_types,
       coalesce(sum(d.inside) / nullif(sum(d.weight), 0), 0)::float8 AS cohesion,
       min(m.created_at) AS created_at, max(m.updated_at) AS updated_at
FROM members m LEFT JOIN degrees d USING (entity_id)
GROUP BY m.community_id ORDER BY count(*) DESC, m.community_id LIMIT :limit OFFSET :offset;
