-- The peers that may have the memory of the tombstone `t`: its holders, and those that sent it here. A holder of
-- another agent's memory with that id does not count.
ARRAY(
    SELECT h.peer_id::bytea FROM holders h
    WHERE h.memory_id = t.memory_id AND h.state <> 'none'
      AND NOT EXISTS (SELECT FROM scopes s
                      WHERE s.kind = 'agent' AND s.ext_id = h.agent_id AND s.handle <> t.agent_handle OFFSET 0)
    UNION ALL
    SELECT unnest((SELECT n.senders::bytea[] FROM seen n WHERE n.diff_id = d.diff_id))
    FROM diffs d WHERE d.memory_id = t.memory_id
)
