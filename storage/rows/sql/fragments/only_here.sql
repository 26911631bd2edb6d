-- Whether `m` is a memory that this node has shared, and that none of the `members` has confirmed.
memory_shared(m, :project_id, :now) AND m.superseded_by IS NULL AND (:with_users OR m.user_id IS NULL)
AND m.announced_at IS NOT NULL AND m.origin_node = :node_id AND m.kind = 'cell'
AND NOT EXISTS (SELECT FROM holders h
                WHERE h.memory_id = m.id AND h.state = 'stored' AND h.peer_id::bytea = ANY (:members::bytea[]) OFFSET 0)
