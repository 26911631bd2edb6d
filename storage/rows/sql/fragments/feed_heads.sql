-- The counters of all feeds. A feed has the id of its agent or of its subscription.
(SELECT agent_id::bytea AS id, delivered, purged_number, purged_at, lost_numbers FROM agents
 UNION ALL
 SELECT id::bytea, delivered, purged_number, purged_at, lost_numbers FROM subscriptions)
