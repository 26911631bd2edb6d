-- Inserts the diffs of the memories in `inserted`.
announced AS (
    INSERT INTO diffs (diff_id, kind, project_id, agent_id, agent_epoch, project_epoch, memory_id,
                       origin_node, hlc, model, q8, body, sig, expires_at, drop_after)
    SELECT diff_id, diff_kind, project_id, agent_id, agent_epoch, project_epoch, id,
           origin_node, hlc, model, q8, body, sig, diff_expires_at, drop_after
    FROM inserted WHERE diff_id IS NOT NULL
    ON CONFLICT (diff_id) DO NOTHING
)
