-- Repair continues from saved marks and names deletion records by id.

-- Diffs share the sequence of deletions, which skips ahead after a restore or a failover.
ALTER TABLE diffs ADD COLUMN seq bigint NOT NULL DEFAULT nextval('recv_seq');
CREATE INDEX diffs_seq ON diffs (project_id, seq);

-- This node has the peer's diffs up to `diffs_seq` that it wanted with these interests (a hash) and threshold.
ALTER TABLE sync_marks
    ADD COLUMN diffs_seq bigint NOT NULL DEFAULT 0,
    ADD COLUMN diffs_interests bytea NOT NULL DEFAULT '',
    ADD COLUMN diffs_tau_ppm integer NOT NULL DEFAULT 0;

CREATE FUNCTION record_id(wire bytea) RETURNS bytea LANGUAGE sql IMMUTABLE PARALLEL SAFE
RETURN substr(sha256(wire), 1, 16);

CREATE INDEX tombstones_record ON tombstones (record_id(wire)) WHERE wire IS NOT NULL;
CREATE INDEX withdrawals_record ON withdrawals (record_id(wire));
CREATE INDEX fences_record ON fences (record_id(wire));
ALTER INDEX tombstones_record ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX withdrawals_record ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX fences_record ALTER COLUMN 1 SET STATISTICS 0;
