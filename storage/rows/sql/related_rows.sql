-- The history of memories and the knowledge graph, as exports and moves carry them. Rows that are stored come as one
-- array for each column.

-- name: graphs_of
-- The graphs that an agent may read: those of one user, the general ones, or all.
SELECT graph_id, agent_id, project_id, user_id, agent_epoch, project_epoch FROM graphs g
WHERE agent_id = :agent_id AND user_visible(user_id, :user_id, :general, :all_users)
  AND graph_id = ANY (open_graphs(:agent_id, :project_id::bytea, :projects::bytea[], :confined, g.user_id, g.user_id IS NULL))
  AND {graph_has_rows}
ORDER BY graph_id;

-- name: graphs_of_user
-- The graphs of a user with an agent or in a project.
SELECT graph_id, agent_id, project_id, user_id, agent_epoch, project_epoch FROM graphs g
WHERE user_id = :user_id AND :owner_id::bytea IN (agent_id, project_id) AND {graph_has_rows} ORDER BY graph_id;

-- name: keys
-- The keys of a graph's rows. Those that keep an entity come before those that only belong to one.
SELECT kind, id FROM (
    SELECT 1 AS step, 'claims' AS kind, id::bytea FROM entity_attributes WHERE graph_id = :graph
    UNION ALL SELECT 2, 'assertions', id FROM epistemic_assertions WHERE graph_id = :graph
    UNION ALL SELECT DISTINCT 3, 'mentions', memory_id FROM memory_entity_mentions WHERE graph_id = :graph
    UNION ALL SELECT 4, 'links', id FROM entity_dependencies WHERE graph_id = :graph
    UNION ALL SELECT 5, 'tasks', entity_id FROM task_meta WHERE graph_id = :graph
    UNION ALL SELECT CASE WHEN archived_at IS NULL THEN 6 ELSE 7 END, 'entities', id FROM entities WHERE graph_id = :graph
    UNION ALL SELECT 8, 'aspects', id FROM entity_aspects a
              WHERE graph_id = :graph AND NOT EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = a.id)
    UNION ALL SELECT 9, 'aliases', id FROM entity_aliases WHERE graph_id = :graph
    UNION ALL SELECT DISTINCT 10, 'comparisons', entity_id FROM entity_comparisons WHERE graph_id = :graph
    UNION ALL SELECT 11, 'contradictions', id FROM ontology_contradictions WHERE graph_id = :graph
    UNION ALL SELECT 12, 'summaries', summary_id FROM graphs WHERE graph_id = :graph AND summary_id IS NOT NULL
    UNION ALL SELECT 13, 'proposals', id FROM ontology_proposals WHERE graph_id = :graph
) k ORDER BY step, id;

-- name: begun_at
-- The time of a graph's oldest entity or operation.
SELECT least((SELECT min(created_at) FROM (SELECT created_at FROM entities WHERE graph_id = :graph OFFSET 0) e),
             (SELECT min(created_at) FROM ontology_proposals WHERE graph_id = :graph));

-- name: parents
-- Which of the ids are entities, aspects or links of the graph's agent and user. A payload can name any id.
SELECT r.kind, r.id FROM (
    SELECT 'entities' AS kind, id::bytea, graph_id FROM entities WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT 'aspects', id, graph_id FROM entity_aspects WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT 'links', id, graph_id FROM entity_dependencies WHERE id = ANY (:ids::bytea[]) OFFSET 0) r
JOIN graphs g USING (graph_id) JOIN graphs own ON own.graph_id = :graph
WHERE g.agent_id = own.agent_id AND g.user_id IS NOT DISTINCT FROM own.user_id
  AND (g.project_id IS NULL OR g.project_id = own.project_id OR g.graph_id < own.graph_id);

-- name: derived
-- Those of the memories that have a source.
SELECT DISTINCT memory_id FROM derived_memories WHERE memory_id = ANY (:ids::bytea[]);

-- name: dated_claims
-- Those of the memories that are claims with a date.
SELECT id FROM entity_attributes WHERE id = ANY (:ids::bytea[]) AND holds_from IS NOT NULL;

-- name: read_history
-- The events that the history of each memory shows. That of an item has no texts.
SELECT h.memory_id, h.event, h.changed_by, h.reason, h.metadata::text, h.created_at,
       CASE WHEN m.source_type IS DISTINCT FROM 'store-item' THEN h.old_content END AS old_content,
       CASE WHEN m.source_type IS DISTINCT FROM 'store-item' THEN h.new_content END AS new_content
FROM unnest(:ids::bytea[]) AS given (id) JOIN memories m ON m.id = given.id
CROSS JOIN LATERAL (SELECT * FROM memory_history WHERE memory_id = m.id OFFSET 0) h
WHERE NOT h.metadata ?| '{arrived,lost_edit}' ORDER BY h.memory_id, h.created_at, h.id;

-- name: changed
-- Those of the memories whose history has more than their creation.
SELECT id FROM unnest(:ids::bytea[]) AS given (id)
WHERE EXISTS (SELECT FROM memory_history h WHERE h.memory_id = given.id AND h.event <> 'created' OFFSET 0);

-- name: has_event
-- Whether the history of a memory has an event of this millisecond.
SELECT EXISTS (SELECT FROM memory_history
               WHERE memory_id = :id AND abs(extract(epoch FROM created_at - :at)) < 0.001 AND NOT metadata ? 'arrived');

-- name: read_sources
-- The sources of derived memories.
SELECT d.*, CASE WHEN s.agent_id <> g.agent_id THEN 'colleague' ELSE 'elsewhere' END AS place
FROM derived_memories d JOIN graphs g USING (graph_id) LEFT JOIN memories s ON s.id = d.source_id
WHERE d.memory_id = ANY (:ids::bytea[]) ORDER BY d.memory_id, d.source_id;

-- name: read_readings
-- The memories that the language model has read. Retention deletes completed jobs, so a fact shows it too.
SELECT given.id AS memory_id, coalesce(j.payload ? 'has_forgotten_fact', false) AS has_forgotten_fact
FROM unnest(:ids::bytea[]) AS given (id)
LEFT JOIN LATERAL (SELECT * FROM memory_jobs WHERE memory_id = given.id AND kind = 'extract' OFFSET 0) j ON true
WHERE j.status = 'completed'
   OR (j.id IS NULL AND EXISTS (SELECT FROM node_state WHERE key = 'extraction_position' AND value <> '')
       AND EXISTS (SELECT FROM derived_memories d WHERE d.source_id = given.id AND d.is_quoted OFFSET 0));

-- name: read_hints
-- The hints of memories.
SELECT memory_id, array_agg(hint ORDER BY number) AS hints FROM memory_hints
WHERE memory_id = ANY (:ids::bytea[]) GROUP BY memory_id;

-- name: read_entities
-- Entities, and whether any memory is about them.
SELECT e.*, e.mentions > 0 OR EXISTS (SELECT FROM texts_about(e.id) t WHERE t IS NOT NULL) AS has_texts,
       source_id IS NOT NULL AND NOT EXISTS (SELECT FROM memories m WHERE m.id = e.source_id OFFSET 0) AS outlived_source
FROM entities e WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_aspects
-- Aspects, and whether they have claims.
SELECT a.*, EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = a.id OFFSET 0) AS has_claims
FROM entity_aspects a WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_claims
-- Claims. One with a date has what it replaces from then on.
SELECT *, coalesce((SELECT corrects FROM memories m WHERE m.id = c.id AND c.holds_from IS NOT NULL), '{}') AS corrects
FROM entity_attributes c WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_assertions
-- Assertions.
SELECT * FROM epistemic_assertions WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_links
-- Links.
SELECT * FROM entity_dependencies WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_tasks
-- Tasks.
SELECT * FROM task_meta WHERE entity_id = ANY (:ids::bytea[]) ORDER BY entity_id;

-- name: read_aliases
-- Aliases.
SELECT *, source_id IS NOT NULL AND NOT EXISTS (SELECT FROM memories m WHERE m.id = a.source_id OFFSET 0) AS outlived_source
FROM entity_aliases a WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_comparisons
-- The outcomes of entities in sessions.
SELECT * FROM entity_comparisons WHERE entity_id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_contradictions
-- Contradictions.
SELECT * FROM ontology_contradictions WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: read_mentions
-- The mentions that memories have in a graph.
SELECT * FROM (SELECT * FROM memory_entity_mentions WHERE memory_id = ANY (:ids::bytea[]) OFFSET 0) m
WHERE graph_id = :graph ORDER BY memory_id, entity_id;

-- name: read_link_events
-- The history of links. Each event has the sources of its operation and of the one before, whose reason it repeats.
SELECT h.*, coalesce(p.memory_ids, '{}') || lag(p.memory_ids) OVER (PARTITION BY h.dependency_id ORDER BY h.id) AS memory_ids
FROM entity_dependency_history h
LEFT JOIN LATERAL (SELECT memory_ids FROM ontology_proposals WHERE id = h.proposal_id OFFSET 0) p ON true
WHERE h.dependency_id = ANY (:ids::bytea[]) ORDER BY h.id;

-- name: read_summaries
-- The summary of a graph.
SELECT summary_id AS memory_id FROM graphs WHERE graph_id = :graph AND summary_id = ANY (:ids::bytea[]);

-- name: read_proposals
-- Pending and past operations.
SELECT id, operation, status, payload::text, confidence, rationale, evidence::text, risk, source_kind, source_id,
       source_path, source_root, created_by, settled_by, result::text, memory_ids, created_at, updated_at
FROM ontology_proposals WHERE id = ANY (:ids::bytea[]) ORDER BY id;

-- name: find_memories
-- An owner's memories that have or had these ids. One that has the id comes last.
SELECT name, m.id, m.visibility = 'global', m.superseded_by FROM (
    SELECT id::bytea AS name, id FROM memories WHERE id = ANY (:ids::bytea[])
    UNION ALL
    SELECT unnest(former_ids), id FROM memories WHERE former_ids && :ids::bytea[] AND former_ids IS NOT NULL OFFSET 0) named
CROSS JOIN LATERAL (SELECT * FROM memories WHERE id = named.id OFFSET 0 FOR KEY SHARE) m
WHERE name = ANY (:ids::bytea[]) AND m.agent_id = :agent_id AND m.user_id IS NOT DISTINCT FROM :user_id::text
  AND (:in_any_state::boolean OR (m.deleted_at IS NULL AND m.project_id IS NOT DISTINCT FROM :project_id::bytea))
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
ORDER BY name = m.id::bytea;

-- name: find_borrowed
-- The memories that have or had these ids. The id is NULL unless the memory is of the user in the project.
SELECT name, CASE WHEN user_id = :user_id::text AND project_id IS NOT DISTINCT FROM :project_id::bytea THEN id END AS id FROM (
    SELECT id::bytea AS name, id, user_id, project_id FROM memories WHERE id = ANY (:ids::bytea[])
    UNION ALL
    SELECT unnest(former_ids), id, user_id, project_id FROM memories
    WHERE former_ids && :ids::bytea[] AND former_ids IS NOT NULL OFFSET 0) named
WHERE name = ANY (:ids::bytea[]) ORDER BY 2 NULLS FIRST, name <> id::bytea;

-- name: follow_borrowed
-- Where a user's fact names a source that is not here, name the copy that another agent of that user has imported.
UPDATE derived_memories d SET source_id = c.id
FROM unnest(:originals::bytea[], :copies::bytea[]) AS pair (original, copy)
JOIN memories c ON c.id = pair.copy, graphs g
WHERE d.source_id = ANY (:originals::bytea[]) AND d.source_id = pair.original AND g.graph_id = d.graph_id
  AND g.user_id = c.user_id AND g.project_id IS NOT DISTINCT FROM c.project_id AND g.agent_id <> c.agent_id
  AND NOT EXISTS (SELECT FROM memories o WHERE o.id = pair.original AND o.user_id = c.user_id)
  AND NOT EXISTS (SELECT FROM derived_memories e WHERE e.memory_id = d.memory_id AND e.source_id = c.id);

-- name: find_rows
-- Those of the ids that rows of these graphs have.
SELECT id FROM (
    SELECT id::bytea, graph_id FROM entities WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT id, graph_id FROM entity_aspects WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT id, graph_id FROM entity_dependencies WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT id, graph_id FROM entity_aliases WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT id, graph_id FROM ontology_contradictions WHERE id = ANY (:ids::bytea[])
    UNION ALL SELECT id, graph_id FROM ontology_proposals WHERE id = ANY (:ids::bytea[]) OFFSET 0) r
WHERE graph_id = ANY (:graphs::integer[]);

-- name: owned_entities
-- Entities with their agents.
SELECT g.agent_id, e.id FROM entities e JOIN graphs g USING (graph_id) WHERE e.id = ANY (:ids::bytea[]);

-- name: owned_in_graphs
-- The entities and proposals of graphs, with their agents.
SELECT g.agent_id, r.id FROM graphs g CROSS JOIN LATERAL (
    SELECT id::bytea FROM entities WHERE graph_id = g.graph_id
    UNION ALL SELECT id FROM ontology_proposals WHERE graph_id = g.graph_id) r
WHERE g.graph_id = ANY (:graphs::integer[]);

-- name: are_archived
-- Entities, aspects and links, and whether they were archived by themselves, and not by a merge or with a source.
SELECT id::bytea, archived_at IS NOT NULL AND coalesce(archive_reason, '') NOT LIKE 'Merged into %'
FROM entities WHERE id = ANY (:ids::bytea[])
UNION ALL SELECT id, archived_at IS NOT NULL AND coalesce(archive_reason, '') NOT LIKE 'Merged into %'
FROM entity_aspects WHERE id = ANY (:ids::bytea[])
UNION ALL SELECT id, archived_at IS NOT NULL AND archive_reason IS NULL
FROM entity_dependencies WHERE id = ANY (:ids::bytea[]);

-- name: removed_importers
-- The agents and projects of a user's graphs that have imported lines, and whose agents were removed.
-- The recursion visits each agent once, however many users it has.
WITH RECURSIVE owners (agent_id) AS (
    (SELECT agent_id FROM graphs ORDER BY agent_id LIMIT 1)
    UNION ALL
    SELECT (SELECT g.agent_id FROM graphs g WHERE g.agent_id > o.agent_id ORDER BY g.agent_id LIMIT 1)
    FROM owners o WHERE o.agent_id IS NOT NULL
)
SELECT g.agent_id, g.project_id FROM owners o CROSS JOIN LATERAL (
    SELECT agent_id, project_id FROM graphs
    WHERE agent_id = o.agent_id AND user_key(user_id) = user_key(:user_id::text) AND line_ids IS NOT NULL OFFSET 0) g
WHERE NOT EXISTS (SELECT FROM agents a WHERE a.agent_id = o.agent_id);

-- name: equal_entities
-- For each active entity, an active one with its name and type, or else one that was archived after its last change.
SELECT r.place, e.id
FROM unnest(:canonical_name::text[], :entity_type::text[], :archived_at::timestamptz[], :updated_at::timestamptz[])
     WITH ORDINALITY AS r (canonical_name, entity_type, archived_at, updated_at, place)
CROSS JOIN LATERAL (
    SELECT id FROM (
        SELECT id, archived_at FROM entities e
        WHERE graph_id = ANY (:graphs::integer[]) AND e.canonical_name = r.canonical_name
          AND e.entity_type = r.entity_type AND e.archived_at IS NULL
        UNION ALL
        SELECT id, archived_at FROM entities e
        WHERE graph_id = ANY (:graphs::integer[]) AND e.canonical_name = r.canonical_name
          AND e.entity_type = r.entity_type AND e.archived_at IS NOT NULL AND e.archived_at > r.updated_at) named
    ORDER BY archived_at DESC NULLS FIRST LIMIT 1) e
WHERE r.archived_at IS NULL;

-- name: equal_aspects
-- For each aspect, the one that its entity has under that name.
SELECT r.place, a.id
FROM unnest(:entity_id::bytea[], :canonical_name::text[])
     WITH ORDINALITY AS r (entity_id, canonical_name, place)
CROSS JOIN LATERAL (SELECT * FROM entity_aspects a
                    WHERE a.entity_id = r.entity_id AND a.canonical_name = r.canonical_name OFFSET 0) a
WHERE a.graph_id = ANY (:graphs::integer[]);

-- name: equal_links
-- For each link, the one with its ends and type.
SELECT r.place, l.id
FROM unnest(:source_entity_id::bytea[], :target_entity_id::bytea[], :dependency_type::text[])
     WITH ORDINALITY AS r (source_entity_id, target_entity_id, dependency_type, place)
CROSS JOIN LATERAL (SELECT * FROM entity_dependencies l
                    WHERE (l.source_entity_id::bytea, l.target_entity_id::bytea, l.dependency_type)
                          = (r.source_entity_id, r.target_entity_id, r.dependency_type) OFFSET 0) l
WHERE l.graph_id = ANY (:graphs::integer[]);

-- name: hide_arrivals
-- Take the events of a memory's arrival, and of its time as a peer's copy, out of the history that now has its own
-- events. The rows stay, since the workers find new memories by them.
WITH given AS (
    SELECT * FROM unnest(:memory_id::bytea[], :event::text[], :new_content::text[], :changed_by::text[], :created_at::timestamptz[])
         AS r (memory_id, event, new_content, changed_by, created_at)
)
UPDATE memory_history h SET metadata = '{"arrived": true}'
FROM (SELECT memory_id, min(created_at) AS since FROM given GROUP BY memory_id) first
WHERE h.memory_id = ANY (:memory_id::bytea[]) AND h.memory_id = first.memory_id AND h.created_at >= first.since
  AND (h.event = 'created' OR h.changed_by LIKE 'peer:%') AND NOT h.metadata ? 'arrived'
  AND NOT EXISTS (SELECT FROM given g
                  WHERE (g.memory_id, g.event, g.changed_by, g.created_at) = (h.memory_id::bytea, h.event, h.changed_by, h.created_at)
                    AND (h.new_content IS NULL OR h.new_content = g.new_content));

-- name: put_history
-- Insert the events that are new; returns the bytes of their earlier texts by memory. An agent that returns to a node
-- finds its events there without their texts, which they get back.
WITH given AS (
    SELECT *, row_number() OVER (PARTITION BY memory_id, created_at, event, changed_by ORDER BY place) AS number
    FROM unnest(:memory_id::bytea[], :event::text[], :old_content::text[], :new_content::text[], :changed_by::text[],
                :reason::text[], :metadata::text[], :created_at::timestamptz[])
         WITH ORDINALITY AS r (memory_id, event, old_content, new_content, changed_by, reason, metadata, created_at, place)
), known AS (
    SELECT id, memory_id::bytea, created_at, event, changed_by,
           row_number() OVER (PARTITION BY memory_id, created_at, event, changed_by ORDER BY id) AS number
    FROM memory_history WHERE memory_id = ANY (:memory_id::bytea[]) AND NOT metadata ? 'arrived'
), matched AS (
    SELECT * FROM given LEFT JOIN known USING (memory_id, created_at, event, changed_by, number)
), refilled AS (
    UPDATE memory_history h SET old_content = g.old_content, new_content = g.new_content, reason = g.reason
    FROM matched g
    WHERE h.id = g.id AND h.memory_id = ANY (:memory_id::bytea[])
      AND num_nonnulls(h.old_content, h.new_content, h.reason) = 0 AND num_nonnulls(g.old_content, g.new_content, g.reason) > 0
), added AS (
    INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, old_content, new_content, changed_by,
                                reason, metadata, created_at)
    SELECT m.id, m.agent_id, m.project_id, m.user_id, g.event, g.old_content, g.new_content, g.changed_by, g.reason,
           g.metadata::jsonb, g.created_at
    FROM matched g CROSS JOIN LATERAL (SELECT * FROM memories WHERE id = g.memory_id OFFSET 0) m
    WHERE g.id IS NULL ORDER BY g.place
    RETURNING memory_id, old_content
)
SELECT memory_id, coalesce(sum(octet_length(old_content)), 0)::bigint AS size FROM added GROUP BY memory_id;

-- name: put_readings
-- Give memories a completed job of the language model. Without a time of completion, retention keeps it.
INSERT INTO memory_jobs (memory_id, agent_id, project_id, kind, status, payload, created_at, completed_at)
SELECT m.id, m.agent_id, m.project_id, 'extract', 'completed',
       jsonb_strip_nulls(jsonb_build_object('event', (SELECT max(id) FROM memory_history WHERE memory_id = m.id),
                                            'has_forgotten_fact', nullif(r.has_forgotten_fact, false))),
       :now::timestamptz, CASE WHEN NOT r.has_forgotten_fact THEN :now::timestamptz END
FROM unnest(:memory_id::bytea[], :has_forgotten_fact::boolean[]) AS r (memory_id, has_forgotten_fact)
JOIN memories m ON m.id = r.memory_id
ON CONFLICT DO NOTHING;

-- name: put_sources
-- Record the sources of derived memories.
INSERT INTO derived_memories (graph_id, memory_id, source_id, is_quoted)
SELECT :graph, r.*
FROM unnest(:memory_id::bytea[], :source_id::bytea[], :is_quoted::boolean[])
     AS r (memory_id, source_id, is_quoted)
ON CONFLICT DO NOTHING;

-- name: put_entities
-- Insert entities.
INSERT INTO entities (graph_id, id, archived_at, archived_by, archive_reason, proposal_id, created_at, updated_at, name,
            canonical_name, entity_type, description, pinned_at, summary_id, last_synthesized_at, dreamed_claims,
            source_id)
SELECT :graph, r.*
FROM unnest(:id::bytea[], :archived_at::timestamptz[], :archived_by::text[], :archive_reason::text[],
            :proposal_id::bytea[], :created_at::timestamptz[], :updated_at::timestamptz[], :name::text[],
            :canonical_name::text[], :entity_type::text[], :description::text[], :pinned_at::timestamptz[],
            :summary_id::bytea[], :last_synthesized_at::timestamptz[], :dreamed_claims::text[], :source_id::bytea[])
     AS r (id, archived_at, archived_by, archive_reason, proposal_id, created_at, updated_at, name, canonical_name,
           entity_type, description, pinned_at, summary_id, last_synthesized_at, dreamed_claims, source_id);

-- name: put_aspects
-- Insert aspects.
INSERT INTO entity_aspects (graph_id, id, archived_at, archived_by, archive_reason, proposal_id, created_at, updated_at,
            entity_id, name, canonical_name, weight, confirmed_at, decayed_at)
SELECT :graph, r.*
FROM unnest(:id::bytea[], :archived_at::timestamptz[], :archived_by::text[], :archive_reason::text[],
            :proposal_id::bytea[], :created_at::timestamptz[], :updated_at::timestamptz[], :entity_id::bytea[],
            :name::text[], :canonical_name::text[], :weight::real[], :confirmed_at::timestamptz[],
            :decayed_at::timestamptz[])
     AS r (id, archived_at, archived_by, archive_reason, proposal_id, created_at, updated_at, entity_id, name,
           canonical_name, weight, confirmed_at, decayed_at);

-- name: put_claims
-- Give memories their places as claims.
INSERT INTO entity_attributes (graph_id, id, aspect_id, kind, group_key, claim_key, confidence, version,
            version_root_id, previous_attribute_id, proposal_id, holds_from, holds_until)
SELECT :graph, r.*
FROM unnest(:id::bytea[], :aspect_id::bytea[], :kind::text[], :group_key::text[], :claim_key::text[],
            :confidence::real[], :version::integer[], :version_root_id::bytea[], :previous_attribute_id::bytea[],
            :proposal_id::bytea[], :holds_from::text[], :holds_until::text[])
     AS r (id, aspect_id, kind, group_key, claim_key, confidence, version, version_root_id, previous_attribute_id,
           proposal_id, holds_from, holds_until)
ON CONFLICT DO NOTHING;

-- name: put_assertions
-- Give memories their places as assertions.
INSERT INTO epistemic_assertions (graph_id, id, entity_id, claim_id, predicate, confidence, proposal_id)
SELECT :graph, id, entity_id, (SELECT c.id FROM entity_attributes c WHERE c.id = r.claim_id),
       predicate, confidence, proposal_id
FROM unnest(:id::bytea[], :entity_id::bytea[], :claim_id::bytea[], :predicate::text[], :confidence::real[],
            :proposal_id::bytea[])
     AS r (id, entity_id, claim_id, predicate, confidence, proposal_id)
ON CONFLICT DO NOTHING;

-- name: put_mentions
-- Insert mentions.
INSERT INTO memory_entity_mentions (graph_id, memory_id, entity_id, merged_from)
SELECT :graph, r.*
FROM unnest(:memory_id::bytea[], :entity_id::bytea[], :merged_from::bytea[])
     AS r (memory_id, entity_id, merged_from)
ON CONFLICT DO NOTHING;

-- name: put_links
-- Insert links.
INSERT INTO entity_dependencies (graph_id, id, archived_at, archived_by, archive_reason, proposal_id, created_at,
            updated_at, source_entity_id, target_entity_id, dependency_type, strength, confidence, reason, memory_id,
            aspect_id)
SELECT :graph, r.*
FROM unnest(:id::bytea[], :archived_at::timestamptz[], :archived_by::text[], :archive_reason::text[],
            :proposal_id::bytea[], :created_at::timestamptz[], :updated_at::timestamptz[], :source_entity_id::bytea[],
            :target_entity_id::bytea[], :dependency_type::text[], :strength::real[], :confidence::real[],
            :reason::text[], :memory_id::bytea[], :aspect_id::bytea[])
     AS r (id, archived_at, archived_by, archive_reason, proposal_id, created_at, updated_at, source_entity_id,
           target_entity_id, dependency_type, strength, confidence, reason, memory_id, aspect_id);

-- name: put_link_events
-- Replace the event that a trigger has written for each new link by the link's history.
WITH dropped AS (DELETE FROM entity_dependency_history WHERE dependency_id = ANY (:dependency_id::bytea[]))
INSERT INTO entity_dependency_history (graph_id, dependency_id, source_entity_id, target_entity_id, dependency_type,
            event, reason, previous_reason, proposal_id, created_at)
SELECT :graph, r.*
FROM unnest(:dependency_id::bytea[], :source_entity_id::bytea[], :target_entity_id::bytea[], :dependency_type::text[],
            :event::text[], :reason::text[], :previous_reason::text[], :proposal_id::bytea[],
            :created_at::timestamptz[])
     AS r (dependency_id, source_entity_id, target_entity_id, dependency_type, event, reason, previous_reason,
           proposal_id, created_at);

-- name: put_tasks
-- Make entities tasks.
INSERT INTO task_meta (graph_id, entity_id, status, expires_at, retention_until, completed_at)
SELECT :graph, r.*
FROM unnest(:entity_id::bytea[], :status::text[], :expires_at::timestamptz[], :retention_until::timestamptz[],
            :completed_at::timestamptz[])
     AS r (entity_id, status, expires_at, retention_until, completed_at)
ON CONFLICT DO NOTHING;

-- name: put_aliases
-- Insert aliases.
INSERT INTO entity_aliases (graph_id, id, entity_id, alias, canonical_alias, proposal_id, created_at, source_id)
SELECT :graph, r.*
FROM unnest(:id::bytea[], :entity_id::bytea[], :alias::text[], :canonical_alias::text[], :proposal_id::bytea[],
            :created_at::timestamptz[], :source_id::bytea[])
     AS r (id, entity_id, alias, canonical_alias, proposal_id, created_at, source_id)
ON CONFLICT DO NOTHING;

-- name: put_comparisons
-- Give entities that have no outcomes these ones.
INSERT INTO entity_comparisons (graph_id, entity_id, won, margin, created_at)
SELECT :graph, r.*
FROM unnest(:entity_id::bytea[], :won::boolean[], :margin::real[], :created_at::timestamptz[])
     AS r (entity_id, won, margin, created_at)
WHERE NOT EXISTS (SELECT FROM entity_comparisons c WHERE c.entity_id = r.entity_id);

-- name: put_contradictions
-- Insert contradictions between stored claims.
INSERT INTO ontology_contradictions (graph_id, id, left_id, right_id, reason, detected_at)
SELECT :graph, id, least(left_id, right_id), greatest(left_id, right_id), reason, detected_at
FROM unnest(:id::bytea[], :left_id::bytea[], :right_id::bytea[], :reason::text[], :detected_at::timestamptz[])
     AS r (id, left_id, right_id, reason, detected_at)
WHERE (SELECT count(*) FROM entity_attributes c WHERE c.id IN (r.left_id, r.right_id)) = 2
ON CONFLICT DO NOTHING;

-- name: put_summaries
-- Give a graph its summary, unless it has one.
UPDATE graphs SET summary_id = (:memory_id::bytea[])[1] WHERE graph_id = :graph AND summary_id IS NULL;

-- name: put_proposals
-- Insert operations.
INSERT INTO ontology_proposals (graph_id, id, operation, status, payload, confidence, rationale, evidence, risk,
            source_kind, source_id, source_path, source_root, created_by, settled_by, result, memory_ids, created_at,
            updated_at)
SELECT :graph, id, operation, status, payload::json, confidence, rationale, evidence::json, risk, source_kind,
       source_id, source_path, source_root, created_by, settled_by, result::json, ARRAY(SELECT decode(one, 'hex') FROM
       unnest(string_to_array(memory_ids, ',')) AS one), created_at, updated_at
FROM unnest(:id::bytea[], :operation::text[], :status::text[], :payload::text[], :confidence::real[],
            :rationale::text[], :evidence::text[], :risk::text[], :source_kind::text[], :source_id::text[],
            :source_path::text[], :source_root::text[], :created_by::text[], :settled_by::text[], :result::text[],
            :memory_ids::text[], :created_at::timestamptz[], :updated_at::timestamptz[])
     AS r (id, operation, status, payload, confidence, rationale, evidence, risk, source_kind, source_id, source_path,
           source_root, created_by, settled_by, result, memory_ids, created_at, updated_at)
ON CONFLICT DO NOTHING;
