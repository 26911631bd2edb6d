-- Whether an agent has been called for a user. It then takes a general memory only from a call that says so.
ALTER TABLE agents ADD COLUMN serves_users boolean NOT NULL DEFAULT false;

UPDATE agents SET serves_users = true WHERE agent_id IN (
    SELECT agent_id FROM memories WHERE user_id IS NOT NULL
    UNION SELECT agent_id FROM sessions WHERE user_id IS NOT NULL
    UNION SELECT agent_id FROM graphs WHERE user_id IS NOT NULL
    UNION SELECT agent_id FROM forgotten_texts WHERE user_id IS NOT NULL);
