-- An erasure deletes a scope: an agent, a project or selected memories. Its origin sends a notice
-- to each recipient, a peer that answers with a signed receipt. An epoch is a generation of a
-- scope, ended by an erasure; a fence is the signed record that blocks writes of that epoch.

-- name: insert_erasure
-- Insert an erasure as `intended`; once that is committed, it runs to completion.
INSERT INTO erasures (erasure_id, scope_id, epoch, role, state, basis, request_digest, requester, requested_by,
                      requested_at, due_by, started_at, config, intent_seq, notice_sha256, sealed_name, name_until)
VALUES (:erasure_id, :scope_id, :epoch, :role, 'intended', :basis, :request_digest, :requester, :requested_by,
        :requested_at, :due_by, :started_at, :config, :intent_seq, :notice_sha256, :sealed_name, :name_until)
ON CONFLICT DO NOTHING
RETURNING erasure_id;

-- name: by_id
-- One erasure with its scope.
SELECT e.erasure_id, e.scope_id, e.epoch, e.role, e.state, e.basis, e.request_digest, e.requester, e.requested_by,
       e.requested_at, e.due_by, e.started_at, e.completed_at, e.config, e.verification, e.tiers,
       e.plan_root, e.removal_root, e.intent_seq, e.notice_sha256, e.sealed_name, e.name_until,
       s.kind, s.ext_id, s.handle, s.name_handle, s.open_epoch, s.closed_epoch,
       s.owner_kind, s.owner_id, s.user_digest
FROM erasures e JOIN scopes s ON s.scope_id = e.scope_id WHERE e.erasure_id = :erasure_id;

-- name: lock_erasure
-- Lock an erasure; changes of its recipients take the same lock.
SELECT erasure_id FROM erasures WHERE erasure_id = :erasure_id FOR UPDATE;

-- name: page
-- Erasures before a (time, id) cursor, newest request first; of one scope, or of selections within
-- it.
SELECT e.erasure_id, e.epoch, e.role, e.state, e.requested_at, e.due_by, s.kind, e.sealed_name
FROM erasures e JOIN scopes s ON s.scope_id = e.scope_id
WHERE (:handle::bytea IS NULL OR s.handle = :handle OR (:within AND e.config ->> 'within' = encode(:handle::bytea, 'hex')))
  AND (:state::text IS NULL OR e.state = :state)
  AND (:before_at::timestamptz IS NULL OR (e.requested_at, e.erasure_id) < (:before_at, :before_id::text))
ORDER BY e.requested_at DESC, e.erasure_id DESC LIMIT :limit;

-- name: of_group
-- The erasures that answer one person's request, oldest first.
SELECT erasure_id FROM erasures WHERE config ->> 'group' = :group::text ORDER BY intent_seq;

-- name: open_ids
-- Erasures that still run, and certified ones of this node that wait for receipts.
SELECT erasure_id, role, state FROM erasures
WHERE state NOT IN ('certified', 'closed') OR (state = 'certified' AND role = 'origin')
ORDER BY started_at, erasure_id;

-- name: open_of_scopes
-- Those of `open_ids` whose scope has one of these handles.
SELECT e.erasure_id FROM erasures e JOIN scopes s ON s.scope_id = e.scope_id
WHERE s.handle::bytea = ANY (:handles::bytea[])
  AND (e.state NOT IN ('certified', 'closed') OR (e.state = 'certified' AND e.role = 'origin'))
ORDER BY e.started_at, e.erasure_id;

-- name: counts
-- The number of erasures by state, and the start of the oldest that still runs or waits for
-- receipts.
SELECT state, count(*) AS n, min(started_at) FILTER (WHERE state <> 'closed' AND (state <> 'certified' OR role = 'origin')) AS open_since
FROM erasures GROUP BY state ORDER BY state;

-- name: overdue
-- Erasures past `due_by` that still run or wait for receipts, and the number of nodes without an
-- answer.
SELECT e.erasure_id, e.due_by, (SELECT count(*) FROM erasure_recipients r
                                WHERE r.erasure_id = e.erasure_id AND r.settled_at IS NULL) AS waiting
FROM erasures e
WHERE e.due_by < :now AND e.state <> 'closed' AND (e.state <> 'certified' OR e.role = 'origin')
ORDER BY e.due_by, e.erasure_id LIMIT :limit;

-- name: awaiting_nodes
-- For each of the given nodes, the open erasures of this node that it has not confirmed.
SELECT r.node_id, count(*) AS erasures, min(e.requested_at) AS since
FROM erasure_recipients r JOIN erasures e ON e.erasure_id = r.erasure_id
WHERE r.node_id = ANY (:nodes::bytea[]) AND r.settled_at IS NULL AND e.role = 'origin' AND e.state <> 'closed'
GROUP BY r.node_id ORDER BY since, r.node_id LIMIT :limit;

-- name: known_ids
-- Those of the given erasure ids that have a row.
SELECT erasure_id FROM erasures WHERE erasure_id = ANY (:ids::text[]);

-- name: unknown_fences
-- Fences of scopes with records here whose erasure this node does not know.
SELECT f.erasure_id, s.scope_id, f.epoch_floor, s.handle FROM fences f
JOIN scopes s ON s.kind = f.scope_kind AND s.handle = f.scope_handle AND s.ext_id IS NOT NULL
    AND (s.kind <> 'user' OR (s.open_epoch IS NULL AND s.closed_epoch = f.epoch_floor))
WHERE NOT EXISTS (SELECT FROM erasures e WHERE e.erasure_id = f.erasure_id) ORDER BY f.recv_seq;

-- name: with_unplanned
-- Certified erasures with a selected memory that has a tombstone and a row, but no hold. Those that
-- the erasure retained are removed at the release of their hold.
SELECT DISTINCT s.erasure_id FROM selected_memories s
JOIN erasures e ON e.erasure_id = s.erasure_id AND e.state IN ('certified', 'closed')
JOIN tombstones t ON t.memory_id = s.memory_id JOIN memories m ON m.id = s.memory_id
WHERE NOT is_held(m.id, m.agent_id, m.project_id)
  AND NOT EXISTS (SELECT FROM erasure_items i WHERE i.erasure_id = s.erasure_id AND i.rid = encode(m.id, 'hex'));

-- name: lost
-- Erasures that are in the ledger but have no row, as after the restore of a backup; only of scopes
-- with records here.
SELECT i.entry ->> 'erasure_id' AS erasure_id, s.scope_id, (i.entry ->> 'epoch')::integer AS epoch, s.handle
FROM (SELECT seq, convert_from(payload, 'UTF8')::jsonb AS entry FROM ledger WHERE kind = 'intent') i
JOIN scopes s ON s.handle = decode(i.entry ->> 'scope_handle', 'hex') AND s.ext_id IS NOT NULL
    AND (s.kind <> 'user' OR s.open_epoch IS NULL)
WHERE NOT EXISTS (SELECT FROM erasures e WHERE e.erasure_id = i.entry ->> 'erasure_id') ORDER BY i.seq;

-- name: repeated
-- Erasures that were repeated after the restore of a backup, oldest first.
SELECT erasure_id, state FROM erasures WHERE (role = 'peer' AND notice_sha256 IS NULL) OR config ->> 'repeated' = 'true'
ORDER BY started_at, erasure_id;

-- name: with_only_documents
-- Erasures whose certificate or receipt has come back after a restore, and that have no row.
SELECT erasure_id FROM erasure_documents d
WHERE node_id = :node_id AND doc IN ('certificate', 'receipt')
  AND NOT EXISTS (SELECT FROM erasures e WHERE e.erasure_id = d.erasure_id)
GROUP BY erasure_id ORDER BY min(ledger_seq);

-- name: newest_of_scope
-- The newest erasure of a scope up to an epoch.
SELECT erasure_id, state, role FROM erasures WHERE scope_id = :scope_id AND epoch <= :epoch
ORDER BY epoch DESC LIMIT 1;

-- name: set_state
-- Set the state; a trigger refuses a step back.
UPDATE erasures SET state = :state WHERE erasure_id = :erasure_id AND state <> :state;

-- name: set_graph
-- Record how the scope was removed from the hot graph, the HNSW index in memory.
UPDATE erasures SET tiers = jsonb_build_object('graph', :graph::text) WHERE erasure_id = :erasure_id;

-- name: set_verified
-- Store the counts, roots and times that the certificate states.
UPDATE erasures SET state = 'verified', completed_at = greatest(started_at, :completed_at), verification = :verification,
    tiers = :tiers, plan_root = :plan_root, removal_root = :removal_root
WHERE erasure_id = :erasure_id;

-- name: set_counted
-- Store the recipients that the certificate counts.
UPDATE erasures SET tiers = tiers || jsonb_build_object('counted', :counted::jsonb) WHERE erasure_id = :erasure_id;

-- name: add_late_removal
-- Append to the removals after the verification, which a later receipt does not count.
UPDATE erasures
SET tiers = tiers || jsonb_build_object('late_removals', coalesce(tiers -> 'late_removals', '[]') || :removal::jsonb)
WHERE erasure_id = :erasure_id;

-- name: set_notice
-- Store the digest of the first notice that a peer sent for this erasure.
UPDATE erasures SET notice_sha256 = :sha256 WHERE erasure_id = :erasure_id AND notice_sha256 IS NULL;

-- name: insert_request
-- Bind a request id to an erasure; the first binding stays.
INSERT INTO erasure_requests (request_hmac, erasure_id) VALUES (:request_hmac, :erasure_id)
ON CONFLICT DO NOTHING;

-- name: request
-- The erasure of a request id.
SELECT erasure_id FROM erasure_requests WHERE request_hmac = :request_hmac;

-- name: scope_hold
-- The oldest open hold on a whole scope.
SELECT min(hold_id) FROM erasure_holds WHERE scope_id = :scope_id AND released_at IS NULL;

-- name: insert_recipient
-- Add a node that the erasure is sent to.
INSERT INTO erasure_recipients (erasure_id, node_id, status, source)
VALUES (:erasure_id, :node_id, 'pending', :source)
ON CONFLICT DO NOTHING
RETURNING node_id;

-- name: settle_recipient
-- Store the outcome at a recipient: its answer, or that none will come.
UPDATE erasure_recipients SET status = :status, receipt_sha256 = coalesce(:receipt_sha256::bytea, receipt_sha256),
    settled_at = :now
WHERE erasure_id = :erasure_id AND node_id = :node_id;

-- name: recipients
-- All recipients of an erasure.
SELECT node_id, status, source, receipt_sha256, settled_at FROM erasure_recipients
WHERE erasure_id = :erasure_id ORDER BY node_id;

-- name: document_receivers
-- The recipients of an erasure that started here; at a peer, the origins of its notices.
SELECT r.node_id FROM erasures e JOIN erasure_recipients r ON r.erasure_id = e.erasure_id
WHERE e.erasure_id = :erasure_id AND e.role = 'origin'
UNION
SELECT d.node_id FROM erasures e JOIN erasure_documents d ON d.erasure_id = e.erasure_id AND d.doc = 'notice'
WHERE e.erasure_id = :erasure_id AND e.role = 'peer'
ORDER BY node_id;

-- name: unsettled_of_node
-- Erasures of this node that wait for an answer of one recipient.
SELECT r.erasure_id, e.state FROM erasure_recipients r JOIN erasures e ON e.erasure_id = r.erasure_id
WHERE r.node_id = :node_id AND e.role = 'origin' AND r.status IN ('pending', 'partial', 'unreachable')
ORDER BY r.erasure_id;

-- name: awaited_nodes
-- Those of the given nodes for whose answer an erasure of this node waits.
SELECT DISTINCT r.node_id FROM erasure_recipients r JOIN erasures e ON e.erasure_id = r.erasure_id
WHERE r.node_id = ANY (:nodes::bytea[]) AND e.role = 'origin'
  AND r.status IN ('pending', 'partial', 'unreachable')
ORDER BY r.node_id;

-- name: insert_document
-- Store a signed document; such rows are never changed or deleted.
INSERT INTO erasure_documents (sha256, erasure_id, doc, node_id, n, envelope, ledger_seq)
VALUES (:sha256, :erasure_id, :doc, :node_id, :n, :envelope, :ledger_seq)
ON CONFLICT DO NOTHING
RETURNING sha256;

-- name: documents
-- All documents of an erasure.
SELECT sha256, doc, node_id, n, envelope, ledger_seq FROM erasure_documents
WHERE erasure_id = :erasure_id ORDER BY doc, node_id, n;

-- name: projects_of_agent
-- Projects in which rows of an agent exist here.
SELECT DISTINCT project_id FROM (
    SELECT project_id FROM memories WHERE agent_id = :agent
    UNION ALL SELECT project_id FROM agents WHERE agent_id = :agent
    UNION ALL SELECT project_id FROM agent_cards WHERE agent_id = :agent
    UNION ALL SELECT project_id FROM diffs WHERE agent_id = :agent
) found WHERE project_id IS NOT NULL;

-- name: projects_of_memories
-- Projects in which these memories were announced, or their agent moves.
SELECT project_id FROM memories
WHERE id = ANY (:ids::bytea[]) AND announced_at IS NOT NULL AND project_id IS NOT NULL
UNION
SELECT t.project_id FROM memories m JOIN tombstones t ON t.memory_id = m.id
WHERE m.id = ANY (:ids::bytea[]) AND t.wire IS NOT NULL AND t.cause = 'erase';

-- name: recipient_nodes
-- Nodes that an erasure is sent to: members of the projects, and peers with a copy. Decommissioned
-- members are left out.
SELECT node_id, 'member' AS source FROM members
WHERE project_id = ANY (:projects::bytea[]) AND status <> 'decommissioned'
UNION ALL
SELECT DISTINCT h.peer_id, 'holder' FROM holders h
WHERE (h.agent_id = :agent OR h.project_id = :project OR h.memory_id = ANY (:selected::bytea[])) AND h.state <> 'none'
  AND NOT EXISTS (SELECT FROM members m WHERE m.node_id = h.peer_id AND m.status = 'decommissioned');

-- name: allow_purging
-- Allow this transaction to delete rows of `deliveries`.
SELECT set_config('mnemesh.purging', 'on', true);

-- name: begin_removal
-- As `allow_purging` plus `block_holds` of holds.sql, with an asynchronous commit: it need not be
-- on disk before the next state of the erasure is.
SELECT set_config('mnemesh.purging', 'on', true), set_config('synchronous_commit', 'off', true),
       set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true), pg_advisory_xact_lock_shared(776117);

-- name: sample
-- Contents, cut at 500 characters, and vectors of memories, as probes for the verification.
SELECT m.id, left(coalesce(m.original, m.content), 500) AS content, e.vector
FROM memories m LEFT JOIN embeddings e
    ON e.memory_id = m.id AND e.model IS DISTINCT FROM (SELECT new_model FROM reembeddings)
WHERE m.id = ANY (:ids::bytea[]);

-- name: newer_rows
-- Whether rows of a scope exist that are newer than an epoch. For EXISTS the planner would scan the
-- whole table.
SELECT (SELECT count(*) > 0 FROM memories
        WHERE (agent_id = :agent AND agent_epoch > :epoch) OR (project_id = :project AND project_epoch > :epoch))
    OR (SELECT count(*) > 0 FROM diffs
        WHERE (agent_id = :agent AND agent_epoch > :epoch) OR (project_id = :project AND project_epoch > :epoch));

-- name: old_ids
-- Memories of a scope up to an epoch.
SELECT id FROM memories
WHERE (agent_id = :agent AND agent_epoch <= :epoch) OR (project_id = :project AND project_epoch <= :epoch);
