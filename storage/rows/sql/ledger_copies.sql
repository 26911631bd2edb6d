-- Encrypted copies of the ledgers of peers.

-- name: last
-- The number and leaf of the newest entry that is kept for a node.
SELECT seq, leaf FROM ledger_copies WHERE node_id = :node_id ORDER BY seq DESC LIMIT 1;

-- name: page
-- The entries of a node after a number.
SELECT seq, leaf, sealed FROM ledger_copies WHERE node_id = :node_id AND seq > :after ORDER BY seq LIMIT :limit;

-- name: size
-- The bytes that are kept for a node up to a number.
SELECT coalesce(sum(octet_length(sealed) + 64), 0) FROM ledger_copies WHERE node_id = :node_id AND seq <= :upto;

-- name: drop
-- Delete the entries of a node after a number, and all entries of nodes that are no members.
DELETE FROM ledger_copies WHERE (node_id = :node_id AND seq > :after) OR node_id <> ALL (:members::bytea[]);

-- name: put
-- Insert an entry.
INSERT INTO ledger_copies (node_id, seq, leaf, sealed) VALUES (:node_id, :seq, :leaf, :sealed)
ON CONFLICT DO NOTHING;
