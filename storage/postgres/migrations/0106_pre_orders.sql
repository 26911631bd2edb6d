-- Holds and restrictions as they travel between nodes; see `storage/identity/order_records.py`.
CREATE TABLE officer_orders (
    id id16 PRIMARY KEY,
    kind text NOT NULL CHECK (kind IN ('hold', 'restriction')),
    -- What officers call it on this node. That of a hold is its number in `erasure_holds`. It is 0 if it has no effect.
    number bigint NOT NULL,
    header bytea NOT NULL,
    -- The newest signed record, and what this node has verified of its signatures.
    wire bytea NOT NULL,
    signer id16 NOT NULL,
    is_authentic boolean NOT NULL,
    granted bytea[] NOT NULL,
    placed_by text NOT NULL,
    ended_at timestamp with time zone,
    -- The next three go once the end is in effect, and confirmed if this node has signed it.
    user_digest id16,
    sealed_user bytea,
    listed bytea[],
    size integer NOT NULL,
    -- The nodes that have the listed memories, if this node has placed the order.
    homes bytea[],
    -- The step of a registered request for which it was placed.
    step bytea,
    -- Its effect here: the agents and projects that it covers, and the listed memories that it hides.
    covered bytea[] NOT NULL DEFAULT '{}',
    hidden bytea[] NOT NULL DEFAULT '{}',
    -- NULL until the newest record is in effect.
    verdict text CHECK (verdict IN ('confirmed', 'partial', 'not_allowed')),
    changed integer NOT NULL DEFAULT 0
);
ALTER TABLE officer_orders ALTER user_digest SET STATISTICS 0, ALTER wire SET STATISTICS 0, ALTER sealed_user SET STATISTICS 0;
CREATE INDEX officer_orders_number ON officer_orders (kind, number);
CREATE INDEX officer_orders_user ON officer_orders (user_digest) WHERE user_digest IS NOT NULL;
CREATE SEQUENCE restriction_numbers;

-- What other nodes have answered to the newest record of an order that this node has signed.
CREATE TABLE order_answers (
    order_id id16 NOT NULL REFERENCES officer_orders ON DELETE CASCADE,
    node_id id16 NOT NULL,
    verdict text NOT NULL CHECK (verdict IN ('confirmed', 'partial', 'not_allowed')),
    changed integer NOT NULL,
    PRIMARY KEY (order_id, node_id)
);

ALTER TABLE outbox DROP CONSTRAINT outbox_topic_check, ADD CONSTRAINT outbox_topic_check CHECK (topic IN (
    'gossip.fence', 'erasure.notice', 'gossip.tombstone', 'gossip.revision', 'erasure.document', 'ledger.head',
    'order.placed', 'order.ended'));
