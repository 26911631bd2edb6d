-- The two fields of `Graphs` for a viewer. For a user, the general graphs are foreign.
SELECT ids, ARRAY(SELECT graph_id FROM graphs
                  WHERE :user_id::text IS NOT NULL AND graph_id = ANY (ids) AND user_id IS NULL) AS foreign_ids
FROM open_graphs(:agent_id, :project_id, :projects, :confined, :user_id, :general) AS ids
