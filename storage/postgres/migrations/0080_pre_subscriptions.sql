-- Agents without a project get deliveries, too.
ALTER TABLE deliveries ALTER project_id DROP NOT NULL;

-- The number and the time of the newest delivery to an agent that retention has purged.
ALTER TABLE agents ADD purged_number bigint NOT NULL DEFAULT 0, ADD purged_at timestamptz;
UPDATE agents a SET purged_number = kept.purged, purged_at = kept.at
FROM (SELECT g.agent_id, coalesce(d.number - 1, g.delivered) AS purged, coalesce(d.at, now()) AS at
      FROM agents g LEFT JOIN LATERAL (
          SELECT number, at FROM deliveries WHERE recipient = g.agent_id AND number IS NOT NULL ORDER BY number LIMIT 1
      ) d ON true) kept
WHERE a.agent_id = kept.agent_id AND kept.purged > 0;

-- When this node got its copy of the withdrawn memory, if it had one.
ALTER TABLE withdrawals ADD held_since timestamptz;

-- The position of each watch with subjects or filters. Those are not stored; the id is their keyed hash.
CREATE TABLE subscriptions (
    id id16 PRIMARY KEY,
    agent_id id16 NOT NULL,
    project_id id16,
    user_id text,
    since bigint NOT NULL,
    covered_until timestamptz NOT NULL,
    delivered bigint NOT NULL DEFAULT 1, -- no position is 0, which asks for the stored memories too
    purged_number bigint NOT NULL DEFAULT 0,
    purged_at timestamptz
);
ALTER TABLE subscriptions ALTER user_id SET STATISTICS 0;
CREATE INDEX subscriptions_user_digest ON subscriptions (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX subscriptions_user_digest ALTER COLUMN 1 SET STATISTICS 0;
