-- A node whose clock was ahead lowers the stamps of its fences at the next start. Nothing else of a
-- fence changes, so its epochs stay refused.

DROP TRIGGER fences_stay ON fences;
CREATE TRIGGER fences_stay
BEFORE UPDATE OF scope_kind, scope_handle, epoch_floor, erasure_id, wire, recv_seq, projects, home ON fences
FOR EACH ROW EXECUTE FUNCTION refuse_change();
