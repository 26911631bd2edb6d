-- A restore loses the newest deliveries, but their watchers keep the numbers. So all feeds go on from a floor above
-- them, and record the numbers that they have skipped. The floor is 0 on a node that was never restored.
CREATE FUNCTION delivery_floor() RETURNS bigint LANGUAGE sql STABLE SET search_path = pg_catalog, public AS $$
    SELECT coalesce((SELECT convert_from(value, 'UTF8')::bigint FROM node_state WHERE key = 'delivery_floor'), 0)
$$;

ALTER TABLE agents ADD lost_numbers int8multirange NOT NULL DEFAULT '{}';
ALTER TABLE subscriptions ADD lost_numbers int8multirange NOT NULL DEFAULT '{}';

-- A new feed may have had a predecessor in the lost history. Position 0 is always valid.
ALTER TABLE agents
    ALTER delivered SET DEFAULT delivery_floor(),
    ALTER lost_numbers SET DEFAULT int8multirange(int8range(0, delivery_floor(), '()'));
ALTER TABLE subscriptions
    ALTER delivered SET DEFAULT delivery_floor() + 1,
    ALTER lost_numbers SET DEFAULT int8multirange(int8range(0, delivery_floor() + 1, '()'));
