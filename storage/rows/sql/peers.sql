-- A profile lists a node's interests as vectors.

-- name: upsert_profile
-- Store the interest profile of a peer in a project unless a newer one is stored.
INSERT INTO profiles (project_id, node_id, version, body) VALUES (:project_id, :node_id, :version, :body)
ON CONFLICT (project_id, node_id) DO UPDATE SET version = excluded.version, body = excluded.body
    WHERE profiles.version <= excluded.version;

-- name: profiles
-- The interest profiles of all peers.
SELECT body FROM profiles ORDER BY project_id, node_id;

-- name: drop_profiles
-- Delete profiles in a project that are older than the deletion of a memory that their node wrote, or
-- than `oldest` unless their node is in `kept`.
WITH deletions AS MATERIALIZED (
    SELECT home_node, max(hlc) AS hlc FROM tombstones
    WHERE project_id = :project_id AND created_at < :before
      AND hlc > (SELECT min(version) FROM profiles WHERE project_id = :project_id)
    GROUP BY home_node
)
DELETE FROM profiles p WHERE p.project_id = :project_id AND (
    p.version < :oldest AND p.node_id <> ALL (:kept::bytea[])
    OR EXISTS (SELECT FROM deletions d WHERE d.home_node = p.node_id AND d.hlc > p.version))
RETURNING p.node_id;

-- name: upsert_keys
-- Store the public keys of a peer for erasure documents and tree heads. The replaced keys are
-- appended to a value of `node_state`, 64 bytes for each change.
WITH replaced AS (
    INSERT INTO node_state (key, value)
    SELECT 'former_keys:' || encode(peer_id, 'hex'), erasure_key::bytea || ledger_key::bytea FROM peers
    WHERE peer_id = :peer_id::bytea AND (erasure_key <> :erasure_key::bytea OR ledger_key <> :ledger_key::bytea)
    ON CONFLICT (key) DO UPDATE SET value = node_state.value || excluded.value
)
INSERT INTO peers (peer_id, erasure_key, ledger_key) VALUES (:peer_id::bytea, :erasure_key::bytea, :ledger_key::bytea)
ON CONFLICT (peer_id) DO UPDATE SET erasure_key = excluded.erasure_key, ledger_key = excluded.ledger_key;

-- name: former_keys
-- The pairs of keys that peers have replaced.
SELECT p.peer_id, substr(s.value, n, 32) AS erasure_key, substr(s.value, n + 32, 32) AS ledger_key
FROM peers p JOIN node_state s ON s.key = 'former_keys:' || encode(p.peer_id, 'hex')
CROSS JOIN generate_series(1, length(s.value), 64) AS n ORDER BY p.peer_id, n;

-- name: lock_keys
-- Block other changes of keys until the commit.
SELECT pg_advisory_xact_lock(hashtextextended('mnemesh.peer_keys', 0));

-- name: peers
-- All peers that published keys.
SELECT peer_id, erasure_key, ledger_key FROM peers ORDER BY peer_id;

-- name: insert_members
-- Add members of a project, skipping existing ones.
INSERT INTO members (project_id, node_id)
SELECT :project_id::bytea, node_id FROM unnest(:nodes::bytea[]) AS n (node_id) ON CONFLICT DO NOTHING;

-- name: set_member_status
-- Set the liveness of a node in all its projects.
UPDATE members SET status = :status
WHERE node_id = :node_id AND status <> 'decommissioned' AND status <> :status;

-- name: decommission
-- Remove members from a project permanently.
UPDATE members SET status = 'decommissioned'
WHERE project_id = :project_id AND node_id = ANY (:nodes::bytea[]) AND status <> 'decommissioned';

-- name: members_among
-- Those of the given nodes that have not been removed from a project here.
SELECT node_id FROM members
WHERE project_id = :project_id AND node_id = ANY (:ids::bytea[]) AND status <> 'decommissioned' ORDER BY node_id;

-- name: has_other_members
-- Whether the node that owns the database shares a project with another one. `owner` begins with its id.
SELECT EXISTS (
    SELECT FROM members m JOIN node_state s ON s.key = 'owner'
    WHERE m.status <> 'decommissioned' AND NOT starts_with(encode(s.value, 'escape'), encode(m.node_id, 'hex'))
);

-- name: has_unshared
-- Whether that node has a live memory of whose deletion it would tell no other member.
SELECT EXISTS (
    SELECT FROM memories WHERE kind = 'cell' AND deleted_at IS NULL
      AND (announced_at IS NULL OR project_id IS NULL OR project_id NOT IN (
          SELECT m.project_id FROM members m JOIN node_state s ON s.key = 'owner'
          WHERE m.status <> 'decommissioned' AND NOT starts_with(encode(s.value, 'escape'), encode(m.node_id, 'hex'))))
);

-- name: dead_members
-- Nodes with the status `dead`.
SELECT DISTINCT node_id FROM members WHERE status = 'dead';
