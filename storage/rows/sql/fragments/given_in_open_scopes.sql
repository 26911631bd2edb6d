-- `given` has the new memories of this node, or none if a scope is not in its expected epoch.
open_scopes AS MATERIALIZED (
    SELECT s.scope_id FROM scopes s
    JOIN unnest((SELECT :kinds::text[]), (SELECT :handles::bytea[]), (SELECT :epochs::integer[]))
        AS e (kind, handle, epoch)
        ON s.kind = e.kind AND s.handle = e.handle AND s.open_epoch = e.epoch AND s.moved_to IS NULL
    ORDER BY s.scope_id
    FOR SHARE OF s
), given AS MATERIALIZED (
    SELECT b.* FROM unnest((SELECT :memories::new_memory[])) AS b
    WHERE (SELECT count(*) FROM open_scopes) = cardinality(:handles::bytea[])
      AND {may_be_stored}
)
