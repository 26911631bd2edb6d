-- What each watch with removals has been told: one row for a memory, with the number of the latest news about it.
-- The rows have only ids, and outlast an erasure, since they are how the watcher learns of it.
CREATE TABLE watched_memories (
    subscription id16 NOT NULL,
    memory_id memory_id NOT NULL,
    number bigint NOT NULL,
    version bigint,  -- NULL: the news is its removal
    at timestamptz NOT NULL,
    PRIMARY KEY (subscription, memory_id),
    UNIQUE (subscription, number)
);

-- A hash of what the agent could read when the subscription was last offered memories.
ALTER TABLE subscriptions ADD COLUMN rights bytea;
-- When it was last begun or resumed, which `covered_until` does not tell while it starts again.
ALTER TABLE subscriptions ADD COLUMN used_at timestamptz;

-- A reader has skipped this delivery because its memory was hidden. It is repeated if the memory returns.
ALTER TABLE deliveries ADD COLUMN passed_over boolean NOT NULL DEFAULT false;
CREATE INDEX deliveries_passed_over ON deliveries (recipient, number) WHERE passed_over;
DROP TRIGGER deliveries_append ON deliveries;
CREATE TRIGGER deliveries_append
    BEFORE UPDATE OF seq, diff_id, memory_id, project_id, recipient_kind, recipient, status, at, number ON deliveries
    FOR EACH ROW EXECUTE FUNCTION refuse_change();
