-- Deletes the memories in the array `doomed.ids` with their vectors, diffs, the logged recalls that found them, and
-- their texts and reasons in the history and in the operations on the knowledge graph; pending operations are rejected.
-- With `changed_by`, each deletion is recorded as an event. `gone` has the rows that existed. The sub-selects hide the
-- number of ids from the planner, which would scan a whole table for many.
gone AS (
    DELETE FROM memories WHERE id = ANY ((SELECT ids FROM doomed)::bytea[]) RETURNING id, agent_id, project_id, user_id, updated_by
), vectors AS (
    DELETE FROM embeddings WHERE memory_id = ANY ((SELECT ids FROM doomed)::bytea[])
), announcements AS (
    DELETE FROM diffs WHERE memory_id = ANY ((SELECT ids FROM doomed)::bytea[])
), stones AS (
    UPDATE tombstones SET purged_at = :now WHERE memory_id = ANY ((SELECT ids FROM doomed)::bytea[]) AND purged_at IS NULL
), texts AS (
    UPDATE memory_history SET old_content = NULL, new_content = NULL, reason = NULL
    WHERE memory_id = ANY ((SELECT ids FROM doomed)::bytea[])
), recalls AS (
    DELETE FROM recall_log WHERE memory_ids && (SELECT ids FROM doomed)
), operations AS (
    UPDATE ontology_proposals
    SET payload = '{}', rationale = '', evidence = '[]',
        status = CASE status WHEN 'pending' THEN 'rejected' ELSE status END,
        result = CASE status WHEN 'applied' THEN result ELSE '{"reason":"its text was forgotten"}' END
    WHERE memory_ids && (SELECT ids FROM doomed)
), deletions AS (
    INSERT INTO memory_history (memory_id, agent_id, project_id, user_id, event, changed_by, created_at)
    SELECT id, agent_id, project_id, user_id, 'deleted', :changed_by, :now FROM gone
    WHERE :changed_by::text IS NOT NULL
      -- A copy's event would keep the id of a user whose erasure is already complete here.
      AND (user_id IS NULL OR updated_by <> 'peer')
)
