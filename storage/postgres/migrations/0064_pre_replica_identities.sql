-- PostgreSQL refuses to update or delete rows of a published table that has no replica identity.
ALTER TABLE tombstones REPLICA IDENTITY USING INDEX tombstones_recv_seq_key;
ALTER TABLE erasure_holds REPLICA IDENTITY FULL;
