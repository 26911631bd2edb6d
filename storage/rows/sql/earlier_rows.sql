-- name: erasures
-- One row for each handle, with the fields of `_Erased`. The array comes from a sub-select, so that
-- the planner keeps one generic plan.
SELECT h.handle, greatest(s.closed_epoch, f.epoch, 0) AS epoch, coalesce(f.hlc, -1) AS fenced,
       coalesce(s.erased_hlc, -1) AS ended, coalesce(s.is_running, false) AS is_running,
       coalesce((SELECT max(n.hlc_floor) FROM scopes o
                 JOIN fences n ON n.scope_kind = 'agent' AND n.scope_handle = o.handle
                 WHERE o.name_handle = s.name_handle), -1) AS namesake
FROM unnest((SELECT :kinds::text[]), (SELECT :handles::bytea[])) AS h (kind, handle)
LEFT JOIN LATERAL (SELECT closed_epoch, erased_hlc, open_epoch IS NULL AS is_running, name_handle FROM scopes
                   WHERE kind = h.kind AND handle = h.handle OFFSET 0) s ON true,
LATERAL (SELECT max(epoch_floor) AS epoch, max(hlc_floor) AS hlc FROM fences
         WHERE scope_kind = h.kind AND scope_handle = h.handle) f;
