-- Whether the row `m` is of the user, the owner and the projects that an officer asks about; NULL means any.
(:user::bytea IS NULL OR m.user_id IS NOT NULL AND user_digest(m.user_id) = :user)
AND (:owner::bytea IS NULL OR :owner IN (m.agent_id, m.project_id))
AND (:within::bytea[] IS NULL OR coalesce(m.project_id, ''::bytea) = ANY (:within))
