-- Whether a walk is bringing the fresh diff `d` to a peer: it has yet to start here, or the peer has not answered.
CASE WHEN d.hlc < :fresh_hlc THEN false
     WHEN (SELECT true FROM seen s WHERE s.diff_id = d.diff_id) IS NULL THEN d.origin_node = :node_id
     ELSE coalesce((SELECT v.status = 'intent' FROM deliveries v
                    WHERE v.diff_id = d.diff_id AND v.recipient = :peer_id ORDER BY v.seq DESC LIMIT 1), false)
END
