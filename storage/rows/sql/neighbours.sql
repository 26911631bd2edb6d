-- name: around
-- The visible rows near the given positions in sequences, each with its cosine to a vector.
SELECT n.*, (
    SELECT dot_product(e.vector, :vector) FROM embeddings e WHERE e.memory_id = n.id AND e.model = :model
) AS score
FROM unnest(:agents::bytea[], :users::text[], :sequences::text[], :positions::bigint[])
     AS p (agent_id, user_id, sequence, position)
CROSS JOIN LATERAL (
    SELECT m.* FROM live_rows m
    WHERE m.sequence = p.sequence AND user_key(m.user_id) = user_key(p.user_id) AND m.agent_id = p.agent_id
      AND m.position BETWEEN p.position - :reach::integer AND p.position + :reach::integer
      AND m.id <> ALL (:known::bytea[])
      AND memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general,
                         :all_users, :now, :with_superseded)
    LIMIT 8 * :reach::integer
) n;
