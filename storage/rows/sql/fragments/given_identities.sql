-- The fields by which new or changed memories can equal stored ones, as `g`; `at` counts from 1.
-- The arrays come from sub-selects, so that the planner keeps one plan for all lengths.
unnest((SELECT :ids::bytea[]), (SELECT :agent_ids::bytea[]), (SELECT :project_ids::bytea[]),
       (SELECT :user_ids::text[]), (SELECT :scope_labels::text[]), (SELECT :idempotency_keys::text[]),
       (SELECT :source_ids::text[]), (SELECT :source_types::text[]), (SELECT :whos::text[]),
       (SELECT :visibilities::text[]), (SELECT :hash_versions::smallint[]), (SELECT :content_hashes::text[]),
       (SELECT :metadata::text[]), (SELECT :dated::boolean[]), (SELECT :created_at::timestamptz[]),
       (SELECT :superseded::boolean[]))
WITH ORDINALITY AS g (id, agent_id, project_id, user_id, scope_label, idempotency_key, source_id, source_type, who,
                      visibility, hash_version, content_hash, metadata, dated, created_at, is_superseded, at)
