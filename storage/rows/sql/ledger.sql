-- The ledger is the node's append-only audit log, a Merkle tree. Peers witness (cosign) its signed
-- tree heads; a fork is two heads of one log that contradict each other.

-- name: lock_ledger
-- Serialise appends. An advisory lock, because an empty ledger has no head row to lock.
SELECT pg_advisory_xact_lock(776116);

-- name: head
-- Size, root, newest leaf and frontier (the roots of the complete subtrees) of the tree.
SELECT size, root, last_leaf, frontier FROM ledger_head WHERE singleton;

-- name: append
-- Append an entry; the function refuses one that does not follow the newest.
SELECT ledger_append(:seq, :kind, :payload, :leaf, :prev, :head, :root, :frontier);

-- name: page
-- Entries after a number, in order.
SELECT seq, kind, payload, leaf, head FROM ledger WHERE seq > :after ORDER BY seq LIMIT :limit;

-- name: leaves
-- Leaf hashes up to a number, in order.
SELECT leaf FROM ledger WHERE seq <= :upto ORDER BY seq;

-- name: entry
-- One entry.
SELECT seq, kind, payload, leaf, head FROM ledger WHERE seq = :seq;

-- name: witnessed
-- The largest tree head received of a log.
SELECT size, root, head FROM witnessed_heads WHERE log_id = :log_id;

-- name: lock_witnessed
-- The largest tree head received of a log, locked.
SELECT size, root, head FROM witnessed_heads WHERE log_id = :log_id FOR UPDATE;

-- name: upsert_witnessed
-- Store a tree head unless a larger one of the log is stored, or another one of its size.
INSERT INTO witnessed_heads (log_id, size, root, head) VALUES (:log_id, :size, :root, :head)
ON CONFLICT (log_id) DO UPDATE
    SET size = excluded.size, root = excluded.root, head = excluded.head
    WHERE witnessed_heads.size < excluded.size
       OR (witnessed_heads.size = excluded.size AND witnessed_heads.root = excluded.root);

-- name: cosigned_sizes
-- The size of the largest head of this node's log that each peer signed.
SELECT peer_id, cosigned_size FROM peers WHERE peer_id = ANY (:nodes::bytea[]);

-- name: witnesses
-- The peers that signed heads of this node's log.
SELECT peer_id, cosigned_size FROM peers WHERE cosigned_size > 0 ORDER BY peer_id;

-- name: set_cosigned
-- Record the size of a head that a peer signed, unless it signed a larger one.
UPDATE peers SET cosigned_size = :size WHERE peer_id = :node_id AND cosigned_size < :size;

-- name: forget_cosigned
-- Discard the record of which peers cosigned this node's log.
UPDATE peers SET cosigned_size = 0 WHERE cosigned_size > 0;

-- name: forks
-- All forks, unresolved ones first.
SELECT log_id, size, root, head, rival, seen_at, settled_at FROM ledger_forks
ORDER BY settled_at IS NOT NULL, seen_at DESC, log_id, size;

-- name: has_open_fork
-- Whether a log has a fork that an operator must resolve.
SELECT EXISTS (SELECT FROM ledger_forks WHERE log_id = :log_id AND settled_at IS NULL);

-- name: insert_fork
-- Store two contradicting heads once.
INSERT INTO ledger_forks (log_id, size, root, head, rival, seen_at, settled_at)
VALUES (:log_id, :size, :root, :head, :rival, :now, :settled_at)
ON CONFLICT (log_id, size, root) DO NOTHING;

-- name: restored_at
-- When the ledger last resumed from an older state: the time of its newest `restored` entry.
-- An entry that names another log is about a peer's fork.
SELECT convert_from(payload, 'UTF8')::jsonb ->> 'at' FROM ledger
WHERE kind = 'restored'
  AND coalesce(convert_from(payload, 'UTF8')::jsonb ->> 'log_id' = encode(:log_id, 'hex'), true)
ORDER BY seq DESC LIMIT 1;

-- name: settle_forks
-- Mark the open forks of a log as resolved by an operator.
UPDATE ledger_forks SET settled_at = :now WHERE log_id = :log_id AND settled_at IS NULL RETURNING size;

-- name: delete_witnessed
-- Delete the stored head of a log, so that its next head is accepted as the first.
DELETE FROM witnessed_heads WHERE log_id = :log_id;

-- name: role_owns_tables
-- Whether this role can act as the owner of the ledger's table or schema; a superuser can.
SELECT bool_or(pg_has_role(c.relowner, 'MEMBER') OR pg_has_role(n.nspowner, 'MEMBER'))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = 'ledger'::regclass;
