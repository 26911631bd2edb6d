-- Most queries imply `kind = 'cell' AND deleted_at IS NULL`. While the statistics were those of an empty table, the planner
-- chose this index for them too, and the check for duplicates read all of it for each new memory. The added condition holds
-- for every row, but only the queries of retention rules state it.
DROP INDEX memories_cohort;
CREATE INDEX memories_cohort ON memories (
    cohort_of(agent_id, project_id, type, source_type, tags, pinned, is_chat_item(source_type, scope_label)),
    kept_since(source_type, scope_label, created_at, restated_at, updated_at)
) WHERE kind = 'cell' AND deleted_at IS NULL AND indexed_chars >= 0;
ALTER INDEX memories_cohort ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX memories_cohort ALTER COLUMN 2 SET STATISTICS 0;
