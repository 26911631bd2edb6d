-- `none` does not replace `stored`: a peer that refused a new version still has the old one.
UPDATE holders h SET state = g.state
FROM unnest(:memory_ids::bytea[], :peers::bytea[], :states::text[]) AS g (memory_id, peer_id, state)
WHERE h.memory_id = ANY (:memory_ids::bytea[]) AND h.memory_id = g.memory_id AND h.peer_id = g.peer_id
  AND (g.state <> 'none' OR h.state <> 'stored')
