-- The tombstones in the parameters as `g`, each with its `place`, from 1.
unnest((SELECT :memory_id::bytea[]), (SELECT :agent_handle::bytea[]), (SELECT :project_id::bytea[]), (SELECT :hlc::bigint[]),
       (SELECT :origin_node::bytea[]), (SELECT :home_node::bytea[]), (SELECT :cause::text[]), (SELECT :erasure_id::text[]),
       (SELECT :wire::bytea[]), (SELECT :created_at::timestamptz[]), (SELECT :purged_at::timestamptz[])) WITH ORDINALITY
    AS g (memory_id, agent_handle, project_id, hlc, origin_node, home_node, cause, erasure_id, wire,
          created_at, purged_at, place)
