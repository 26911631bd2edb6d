-- The transactional outbox: frames that are sent to a peer until it acknowledges them.

-- name: insert_frame
-- Add a frame for a peer, unless one about the same subject exists.
INSERT INTO outbox (topic, peer, project_id, subject, body, priority, not_before, created_at)
VALUES (:topic, :peer, :project_id, :subject, :body, :priority, :now, :now)
ON CONFLICT (topic, peer, subject) DO NOTHING
RETURNING id;

-- name: insert_frames
-- Add frames, except those whose peer has one about the same subject.
INSERT INTO outbox (topic, peer, project_id, subject, body, priority, not_before, created_at)
SELECT :topic, peer, project_id, subject, body, :priority, :now, :now
FROM unnest(:peers::bytea[], :projects::bytea[], :subjects::bytea[], :bodies::bytea[]) AS f (peer, project_id, subject, body)
ON CONFLICT (topic, peer, subject) DO NOTHING;

-- name: waiting_peers
-- The peers that have unacknowledged frames.
SELECT DISTINCT peer FROM outbox WHERE state IN ('ready', 'sent');

-- name: next_retry
-- When the next frame of a peer that is backing off becomes due.
SELECT min(not_before) FROM outbox WHERE peer = :peer AND state IN ('ready', 'sent') AND not_before > :now;

-- name: upsert_frame
-- Add a frame for a peer, or replace the body of the one about the same subject and send it again.
INSERT INTO outbox (topic, peer, project_id, subject, body, priority, not_before, created_at)
VALUES (:topic, :peer, :project_id, :subject, :body, :priority, :now, :now)
{replace_frame}
RETURNING id;

-- name: ready
-- Due frames for a peer, by priority and age.
SELECT id, topic, peer, project_id, subject, body, attempts FROM outbox o
WHERE peer = :peer AND state IN ('ready', 'sent') AND not_before <= :now
ORDER BY priority, id LIMIT :limit;

-- name: mark_sent
-- Record an attempt; the frame is due again at `retry_at`. A ledger head or a document that has
-- replaced the one that was read is not part of the attempt.
UPDATE outbox SET state = 'sent', attempts = attempts + 1, not_before = :retry_at
WHERE id = ANY (:ids::bigint[]) AND state IN ('ready', 'sent')
  AND (topic NOT IN ('ledger.head', 'erasure.document') OR sha256(body) = ANY (:digests::bytea[]));

-- name: mark_done
-- Record the peer's acknowledgement. A ledger head or a document that was not sent yet stays: the
-- acknowledgement is for the one that it replaced. Notices, documents and orders are stored
-- elsewhere, so only their row stays, which keeps them from being sent again.
UPDATE outbox SET state = 'done', done_at = :now,
    body = CASE WHEN topic IN ('erasure.notice', 'erasure.document', 'order.placed') THEN '' ELSE body END
WHERE topic = :topic AND peer = :peer AND subject = ANY (:subjects::bytea[]) AND state <> 'done'
  AND (topic NOT IN ('ledger.head', 'erasure.document') OR state = 'sent')
RETURNING id;

-- name: mark_forgotten
-- Record that peers have the tombstones of memories.
UPDATE outbox SET state = 'done', done_at = :now
WHERE state <> 'done' AND id = ANY (ARRAY(
    SELECT (SELECT o.id FROM outbox o WHERE o.topic = 'gossip.tombstone' AND o.peer = g.peer AND o.subject = g.memory_id)
    FROM unnest(:peers::bytea[], :memory_ids::bytea[]) AS g (peer, memory_id)));

-- name: insert_versions
-- Queue versions of memories for their holders, in place of older ones. The state `none` means that a peer has no copy.
INSERT INTO outbox (topic, peer, project_id, subject, body, priority, not_before, created_at)
SELECT 'gossip.revision', h.peer_id, g.project_id, g.memory_id, g.version, :priority, :now, :now
FROM unnest(:memory_ids::bytea[], :project_ids::bytea[], :versions::bytea[], :origins::bytea[], :senders::bytea[])
    AS g (memory_id, project_id, version, origin, sender),
LATERAL (SELECT peer_id FROM holders WHERE memory_id = g.memory_id AND state <> 'none' OFFSET 0) h
WHERE h.peer_id <> :node_id::bytea AND h.peer_id IS DISTINCT FROM g.origin AND h.peer_id IS DISTINCT FROM g.sender
ORDER BY g.memory_id, h.peer_id
{replace_frame};

-- name: mark_revised
-- Record that peers know versions of memories, unless newer ones are to be sent.
UPDATE outbox o SET state = 'done', done_at = :now
FROM unnest(:peers::bytea[], :memory_ids::bytea[], :versions::bytea[]) AS g (peer, memory_id, version)
WHERE o.topic = 'gossip.revision' AND o.subject = ANY (:memory_ids::bytea[]) AND o.subject = g.memory_id
  AND o.peer = g.peer AND o.body <= g.version AND o.state <> 'done';

-- name: delete_other_heads
-- Delete the ledger heads for a peer, except those about the given subjects.
DELETE FROM outbox WHERE topic = 'ledger.head' AND peer = :peer AND subject <> ALL (:kept::bytea[]);

-- name: make_due
-- End the back-off of a peer's frames.
UPDATE outbox SET not_before = :now WHERE peer = :peer AND state IN ('ready', 'sent') AND not_before > :now;

-- name: release
-- Abandon the frames of peers that left permanently.
UPDATE outbox SET state = 'released', done_at = :now
WHERE peer = ANY (:peers::bytea[]) AND state IN ('ready', 'sent');

-- name: counts
-- The number of frames by topic and state, and the creation of the oldest.
SELECT topic, state, count(*) AS n, min(created_at) AS oldest FROM outbox GROUP BY topic, state ORDER BY topic, state;

-- name: has_documents
-- Whether a notice or a document is unacknowledged, apart from those that begin with a prefix.
SELECT EXISTS (
    SELECT FROM outbox WHERE state IN ('ready', 'sent') AND topic IN ('erasure.notice', 'erasure.document')
      AND substr(body, 1, length(:prefix::bytea)) <> :prefix::bytea);

-- name: waiting_deletions
-- What each peer has yet to delete. The fence and the notices of an erasure count as one, and a revision
-- counts if it is a withdrawal.
SELECT o.peer, count(*) FILTER (WHERE o.topic = 'gossip.tombstone') AS forgotten,
       count(*) FILTER (WHERE o.topic = 'gossip.revision') AS unshared,
       count(DISTINCT CASE o.topic
           WHEN 'gossip.fence' THEN o.subject
           WHEN 'erasure.notice' THEN coalesce(
               (SELECT convert_to(d.erasure_id, 'UTF8') FROM erasure_documents d WHERE d.sha256::bytea = o.subject), o.subject)
       END) AS erasures,
       min(o.created_at) AS since
FROM outbox o
WHERE o.state IN ('ready', 'sent')
  AND (o.topic IN ('gossip.fence', 'erasure.notice', 'gossip.tombstone')
       OR o.topic = 'gossip.revision'
          AND (SELECT true FROM withdrawals w WHERE w.memory_id::bytea = o.subject AND int8send(w.hlc) = o.body LIMIT 1))
GROUP BY o.peer ORDER BY since, o.peer;

-- name: backlog
-- The number of unacknowledged frames by peer, without the periodic ledger heads.
SELECT peer, count(*) AS n FROM outbox WHERE state IN ('ready', 'sent') AND topic <> 'ledger.head' GROUP BY peer;

-- name: of_subject
-- The state of one subject at each peer.
SELECT peer, state FROM outbox WHERE topic = :topic AND subject = :subject ORDER BY peer;

-- name: delete_done
-- Delete frames that were acknowledged or abandoned before a time.
DELETE FROM outbox WHERE id IN (
    SELECT id FROM outbox WHERE state IN ('done', 'released') AND done_at < :before ORDER BY id LIMIT :limit
) RETURNING id;
