-- A card is the signed record of an agent's public key and its home, the node that hosts it.

-- name: upsert_agent
-- Insert or update an agent of this node; a retired one is active again.
INSERT INTO agents (agent_id, name, description, read_policy, policy_group, project_id, serves_users)
VALUES (:agent_id, :name, :description, :read_policy, :policy_group, :project_id, :serves_users)
ON CONFLICT (agent_id) DO UPDATE SET name = excluded.name, description = excluded.description,
    read_policy = excluded.read_policy, policy_group = excluded.policy_group,
    project_id = excluded.project_id, retired = false, serves_users = agents.serves_users OR excluded.serves_users;

-- name: mark_serving_users
-- Record that agents of this node have been called for a user.
UPDATE agents SET serves_users = true WHERE agent_id = ANY (:ids::bytea[]) AND NOT serves_users;

-- name: retire_agent
-- Mark an agent of this node as retired.
UPDATE agents SET retired = true, description = '' WHERE agent_id = :agent_id;

-- name: delete_agent
-- Delete an agent of this node.
DELETE FROM agents WHERE agent_id = :agent_id;

-- name: agents
-- All agents of this node, retired ones included.
SELECT agent_id, name, description, read_policy, policy_group, project_id, retired, serves_users FROM agents ORDER BY name;

-- name: card_fields
-- What the card of an agent of this node says about it.
SELECT name, policy_group, read_policy = 'group' AND NOT retired FROM agents WHERE agent_id = :agent_id;

-- name: upsert_project
-- Insert a project, or replace its access list by a newer one under the same key.
INSERT INTO projects (project_id, name, public_key, acl, acl_version)
VALUES (:project_id, :name, :public_key, :acl, :acl_version)
ON CONFLICT (project_id) DO UPDATE SET acl = excluded.acl, acl_version = excluded.acl_version
    WHERE projects.acl_version < excluded.acl_version AND projects.public_key = excluded.public_key
RETURNING project_id;

-- name: projects
-- All projects of this node.
SELECT project_id, name, public_key, acl, acl_version FROM projects ORDER BY name;

-- name: upsert_card
-- Insert an agent card or replace it by a newer one, unless its home node would then have more than
-- `limit` cards in the project.
INSERT INTO agent_cards (agent_id, agent_handle, project_id, home_node, public_key, hlc, wire, name, policy_group, reads_only_group)
SELECT :agent_id::bytea, :agent_handle, :project_id::bytea, :home_node::bytea, :public_key, :hlc, :wire, :name, :policy_group,
       :reads_only_group
WHERE (SELECT count(*) FROM agent_cards WHERE project_id = :project_id::bytea AND home_node = :home_node::bytea)
      < :limit::bigint
   OR EXISTS (SELECT FROM agent_cards WHERE project_id = :project_id::bytea AND agent_id = :agent_id::bytea
              AND home_node = :home_node::bytea)
ON CONFLICT (agent_id, project_id) DO UPDATE SET home_node = excluded.home_node, hlc = excluded.hlc, wire = excluded.wire,
    name = excluded.name, policy_group = excluded.policy_group, reads_only_group = excluded.reads_only_group
    WHERE (agent_cards.hlc, agent_cards.home_node::bytea) < (excluded.hlc, excluded.home_node::bytea)
RETURNING agent_id;

-- name: without_card
-- Agents of this node without a card in their project, or with one that is out of date.
SELECT a.agent_id, a.project_id FROM agents a JOIN projects p ON p.project_id = a.project_id
WHERE NOT EXISTS (SELECT FROM agent_cards c WHERE c.agent_id = a.agent_id AND c.project_id = a.project_id
                  AND c.policy_group IS NOT DISTINCT FROM a.policy_group
                  AND c.reads_only_group = (a.read_policy = 'group' AND NOT a.retired));

-- name: cards
-- All agent cards of a project.
SELECT agent_id, agent_handle, project_id, home_node, public_key, hlc, wire, name, policy_group, reads_only_group
FROM agent_cards WHERE project_id = :project_id ORDER BY agent_id;

-- name: cards_of
-- The cards of one agent in all projects.
SELECT agent_id, agent_handle, project_id, home_node, public_key, hlc, wire, name, policy_group, reads_only_group
FROM agent_cards WHERE agent_id = :agent_id ORDER BY project_id;

-- name: card
-- The card of one agent in a project.
SELECT agent_id, agent_handle, project_id, home_node, public_key, hlc, wire, name, policy_group, reads_only_group
FROM agent_cards WHERE agent_id = :agent_id AND project_id = :project_id;
