-- Holds, witnessed heads, forks and the registers allow only the changes that a node makes. These are
-- triggers, not privileges, so that a server with two roles needs no new grants. See ADR 92.

CREATE TRIGGER holds_keep BEFORE DELETE ON erasure_holds
    FOR EACH ROW WHEN (OLD.released_at IS NULL) EXECUTE FUNCTION refuse_change();
CREATE TRIGGER holds_stay BEFORE UPDATE OF hold_id, scope_id, memory_id, ground, placed_by, placed_at, review_at
    ON erasure_holds FOR EACH ROW EXECUTE FUNCTION refuse_change();
CREATE TRIGGER holds_released BEFORE UPDATE ON erasure_holds
    FOR EACH ROW WHEN (OLD.released_at IS NOT NULL) EXECUTE FUNCTION refuse_change();

CREATE TRIGGER forks_keep BEFORE DELETE OR UPDATE OF log_id, size, root, head, rival, seen_at ON ledger_forks
    FOR EACH ROW EXECUTE FUNCTION refuse_change();
CREATE TRIGGER forks_settled BEFORE UPDATE ON ledger_forks
    FOR EACH ROW WHEN (OLD.settled_at IS NOT NULL) EXECUTE FUNCTION refuse_change();

-- A head is deleted only by the transaction that settles a fork of its log, whose row stays.
CREATE FUNCTION witnessed_keep() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public', 'pg_temp'
    AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM ledger_forks f
                   WHERE f.log_id = OLD.log_id AND f.settled_at IS NOT NULL AND f.xmin = pg_current_xact_id()::xid) THEN
        RAISE EXCEPTION 'DELETE on % is refused', TG_TABLE_NAME USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN OLD;
END $$;
CREATE TRIGGER witnessed_keep BEFORE DELETE ON witnessed_heads FOR EACH ROW EXECUTE FUNCTION witnessed_keep();
CREATE TRIGGER witnessed_stay BEFORE UPDATE ON witnessed_heads FOR EACH ROW
    WHEN (NEW.log_id <> OLD.log_id OR (NEW.size = OLD.size AND NEW.root <> OLD.root)) EXECUTE FUNCTION refuse_change();

CREATE TRIGGER erasures_stay BEFORE UPDATE OF erasure_id, scope_id, epoch, role, basis, request_digest, requester,
    requested_by, requested_at, due_by, started_at, config, intent_seq
    ON erasures FOR EACH ROW EXECUTE FUNCTION refuse_change();
CREATE TRIGGER erasure_requests_keep BEFORE DELETE OR UPDATE ON erasure_requests
    FOR EACH ROW EXECUTE FUNCTION refuse_change();
CREATE TRIGGER recipients_keep BEFORE DELETE OR UPDATE OF erasure_id, node_id, source ON erasure_recipients
    FOR EACH ROW EXECUTE FUNCTION refuse_change();
CREATE TRIGGER floors_keep BEFORE DELETE OR UPDATE OF project_id ON gossip_floors
    FOR EACH ROW EXECUTE FUNCTION refuse_change();

CREATE TRIGGER subject_requests_keep BEFORE DELETE ON subject_requests
    FOR EACH ROW WHEN (OLD.decided_at IS NULL) EXECUTE FUNCTION refuse_change();
CREATE TRIGGER subject_requests_stay BEFORE UPDATE OF number, reference, basis, received_at ON subject_requests
    FOR EACH ROW EXECUTE FUNCTION refuse_change();
CREATE TRIGGER subject_requests_decided BEFORE UPDATE OF due_at, extension_reason, decision, refusal_ground, decided_at
    ON subject_requests FOR EACH ROW WHEN (OLD.decided_at IS NOT NULL) EXECUTE FUNCTION refuse_change();
