-- A copy keeps its signed diff, so that any holder can pass it on while its home is offline.
-- Retention marks such a diff with an infinite `drop_after`; everything else stays immutable.

DROP TRIGGER diffs_immutable ON diffs;
CREATE TRIGGER diffs_immutable
    BEFORE UPDATE OF diff_id, kind, project_id, agent_id, agent_epoch, project_epoch, memory_id,
                     origin_node, hlc, model, q8, body, sig, expires_at ON diffs
    FOR EACH ROW EXECUTE FUNCTION refuse_change();
