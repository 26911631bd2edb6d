-- What repair reads and saves. `recv_seq` numbers the deletion records and the diffs of this node;
-- `sync_marks` has how far this node and each peer have read each other's. `wire` is a signed record.

-- name: marks
-- The marks of all peers in all projects.
SELECT peer_id, project_id, acked_recv_seq, received_recv_seq, synced_ms, reported_ms,
       diffs_seq, diffs_interests, diffs_tau_ppm
FROM sync_marks;

-- name: set_acked
-- Store the newest local `recv_seq` that a peer acknowledged; it falls when the peer restored a
-- backup.
INSERT INTO sync_marks (peer_id, project_id, acked_recv_seq) VALUES (:peer_id, :project_id, :seq)
ON CONFLICT (peer_id, project_id) DO UPDATE SET acked_recv_seq = excluded.acked_recv_seq;

-- name: set_received
-- Store the newest `recv_seq` of a peer whose tombstones are stored here.
INSERT INTO sync_marks (peer_id, project_id, received_recv_seq) VALUES (:peer_id, :project_id, :seq)
ON CONFLICT (peer_id, project_id) DO UPDATE SET received_recv_seq = excluded.received_recv_seq;

-- name: set_diffs
-- Store how far this node has the diffs of a peer, and for which interests.
INSERT INTO sync_marks (peer_id, project_id, diffs_seq, diffs_interests, diffs_tau_ppm)
VALUES (:peer_id, :project_id, :seq, :interests, :tau_ppm)
ON CONFLICT (peer_id, project_id) DO UPDATE SET
    diffs_seq = excluded.diffs_seq, diffs_interests = excluded.diffs_interests, diffs_tau_ppm = excluded.diffs_tau_ppm;

-- name: stored_records
-- Those of the given ids whose tombstone, withdrawal or fence is stored.
SELECT id FROM unnest(:ids::bytea[]) AS id
WHERE (SELECT true FROM tombstones WHERE wire IS NOT NULL AND record_id(wire) = id LIMIT 1)
   OR (SELECT true FROM withdrawals WHERE record_id(wire) = id LIMIT 1)
   OR (SELECT true FROM fences WHERE record_id(wire) = id LIMIT 1);

-- name: records
-- Signed tombstones, withdrawals and fences of the given projects by id, in the order of their arrival.
SELECT r.wire FROM unnest(:ids::bytea[]) AS id CROSS JOIN LATERAL (
    (SELECT recv_seq, wire, ARRAY[project_id::bytea] AS projects FROM tombstones
     WHERE wire IS NOT NULL AND record_id(wire) = id LIMIT 1)
    UNION ALL
    (SELECT recv_seq, wire, ARRAY[project_id::bytea] FROM withdrawals WHERE record_id(wire) = id LIMIT 1)
    UNION ALL
    (SELECT recv_seq, wire, projects::bytea[] FROM fences
     WHERE record_id(wire) = id LIMIT 1)
) r
WHERE r.projects && :projects::bytea[]
ORDER BY r.recv_seq;

-- name: last_diffs
-- The number of the newest diff in each project, and the highest number ever given out.
SELECT p.project_id, coalesce((SELECT max(seq) FROM diffs d WHERE d.project_id = p.project_id), 0) AS seq,
       coalesce(pg_sequence_last_value('recv_seq'), 0) AS issued
FROM (SELECT DISTINCT project_id FROM members) p;

-- name: diffs_since
-- A project's diffs in a range of numbers. Not listed are those of tombstoned memories, and the expired
-- ones that are kept for copies. A memory that is signed only for other models than `model` comes with
-- this node's vector.
SELECT d.seq, d.diff_id, d.q8, d.model, d.memory_id, d.hlc, d.kind,
       stored.user_id IS NOT NULL AS of_user, coalesce(stored.is_binding, false) AS is_binding,
       d.drop_after < 'infinity'
       AND (SELECT true FROM tombstones t WHERE t.memory_id = d.memory_id LIMIT 1) IS NULL AS is_listed,
       {in_flight} AS is_in_flight,
       CASE WHEN d.model <> :model::text THEN (
           SELECT e.vector FROM embeddings e
           WHERE e.memory_id = d.memory_id AND e.model = :model
             AND NOT EXISTS (SELECT FROM diffs k WHERE k.memory_id = d.memory_id AND k.model = :model))
       END AS vector
FROM (
    SELECT * FROM diffs WHERE project_id = :project_id AND seq > :after AND seq <= :upto ORDER BY seq LIMIT :limit
) d
LEFT JOIN LATERAL (SELECT m.user_id, {is_binding} AS is_binding FROM memories m WHERE m.id = d.memory_id OFFSET 0) stored ON true
ORDER BY d.seq;

-- name: whereabouts
-- The vectors of memories, and the peers that are known to have copies.
SELECT e.memory_id, e.vector,
       ARRAY(SELECT h.peer_id::bytea FROM holders h WHERE h.memory_id = e.memory_id AND h.state <> 'none') AS holders
FROM embeddings e WHERE e.memory_id = ANY (:ids::bytea[]) AND e.model = :model;
