-- A row of `graphs` is the knowledge graph of one agent and user in one project and epoch. An epoch is
-- a generation of an agent or project, ended by an erasure.

-- name: ensure_graph
-- Insert the graph of an agent in a project, unless it exists.
INSERT INTO graphs (agent_id, project_id, agent_epoch, project_epoch, user_id)
VALUES (:agent_id, :project_id, :agent_epoch, :project_epoch, :user_id)
ON CONFLICT DO NOTHING;

-- name: open_graphs
-- Graphs of an agent that were not erased, in projects of this node or without one; with
-- `confined`, only those of `project_id`.
{readable_graphs};

-- name: owners
-- All agents with a graph, also those of other nodes whose claims quote a text.
SELECT agent_id FROM graphs UNION SELECT agent_id FROM memories WHERE stated_in IS NOT NULL;

-- name: lock_graphs
-- Lock the graphs of an agent and user until the commit, in order; `is_current` marks that of its project.
SELECT graph_id, project_id IS NOT DISTINCT FROM :project_id::bytea AND agent_epoch = :agent_epoch
                 AND project_epoch = :project_epoch AS is_current
FROM graphs WHERE agent_id = :agent_id AND user_key(user_id) = user_key(:user_id) ORDER BY graph_id FOR UPDATE;

-- name: lock_user
-- Lock the graphs of an agent and user until the commit, in order.
SELECT FROM graphs WHERE agent_id = :agent_id AND user_key(user_id) = user_key(:user_id) ORDER BY graph_id FOR UPDATE;

-- name: lock_all
-- Lock the graphs of the given agents until the commit, in order.
SELECT FROM graphs WHERE agent_id = ANY (:agents::bytea[]) ORDER BY graph_id FOR UPDATE;

-- name: count_rows
-- Numbers of rows about an agent by table.
SELECT (SELECT count(*) FROM entities JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS entities,
       (SELECT count(*) FROM entity_aliases JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS entity_aliases,
       (SELECT count(*) FROM entity_aspects JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS entity_aspects,
       (SELECT count(*) FROM entity_attributes JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS entity_attributes,
       (SELECT count(*) FROM entity_dependencies JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent)
           AS entity_dependencies,
       (SELECT count(*) FROM entity_dependency_history JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent)
           AS entity_dependency_history,
       (SELECT count(*) FROM memory_entity_mentions JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent)
           AS memory_entity_mentions,
       (SELECT count(*) FROM derived_memories JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS derived_memories,
       (SELECT count(*) FROM memory_hints JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS memory_hints,
       (SELECT count(*) FROM entity_comparisons JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent)
           AS entity_comparisons,
       (SELECT count(*) FROM task_meta JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent) AS task_meta,
       (SELECT count(*) FROM epistemic_assertions JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent)
           AS epistemic_assertions,
       (SELECT count(*) FROM ontology_proposals JOIN graphs g USING (graph_id) WHERE g.agent_id = :agent)
           AS ontology_proposals;

-- name: allow_purging
-- Allow this transaction to delete rows that are append-only.
SELECT set_config('mnemesh.purging', 'on', true);

-- name: delete_graphs
-- Delete the graphs of an agent with all their rows.
DELETE FROM graphs WHERE agent_id = :agent;

-- name: are_held
-- Whether an open hold is on the agent, project or user of one of these graphs, or on a memory of that agent and user.
SELECT EXISTS (
    SELECT FROM erasure_holds h LEFT JOIN scopes s USING (scope_id) LEFT JOIN memories m ON m.id = h.memory_id, graphs g
    WHERE h.released_at IS NULL AND g.graph_id = ANY (:graphs::integer[])
      AND (s.ext_id::bytea IN (g.agent_id, g.project_id) OR s.handle = ANY (:users::bytea[])
           OR (m.agent_id = g.agent_id AND m.user_id = g.user_id)));

-- name: delete_entities
-- Delete the entities of graphs, with all that refers to them.
DELETE FROM entities WHERE graph_id = ANY (:graphs::integer[]);

-- name: delete_operations
-- Delete the proposals of graphs, and the history of their links.
WITH of_links AS (DELETE FROM entity_dependency_history WHERE graph_id = ANY (:graphs::integer[]))
DELETE FROM ontology_proposals WHERE graph_id = ANY (:graphs::integer[]);

-- name: add_line
-- Add the id of an imported line to those of a graph, unless it is among them.
UPDATE graphs SET line_ids = line_ids || :line_id::bytea
WHERE graph_id = :graph AND array_position(line_ids, :line_id::bytea) IS NULL;
