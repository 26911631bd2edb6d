-- Holds and restrictions as signed records, with their effect here and the answers of other nodes.

-- name: select
-- Orders without their large columns, newest first. Each condition that is given must hold.
SELECT id, number, header, signer, is_authentic, granted, placed_by, ended_at, user_digest, sealed_user, size, homes,
       step, covered, verdict, changed
FROM officer_orders
WHERE (:ids::bytea[] IS NULL OR id = ANY (:ids)) AND (:kind::text IS NULL OR kind = :kind)
  AND (:numbers::bigint[] IS NULL OR number = ANY (:numbers)) AND (:user::bytea IS NULL OR user_digest = :user)
  AND (:listing::bytea[] IS NULL OR listed && :listing)
  AND (NOT :only_live::boolean OR ended_at IS NULL OR verdict IS NULL OR user_digest IS NOT NULL OR listed IS NOT NULL
       OR cardinality(covered) > 0)
ORDER BY number DESC;

-- name: wire
-- The newest record of an order.
SELECT wire FROM officer_orders WHERE id = :id;

-- name: next_number
-- The number of a new order.
SELECT nextval(CASE :kind::text WHEN 'hold' THEN 'erasure_holds_hold_id_seq' ELSE 'restriction_numbers' END::regclass);

-- name: skip_to
-- Give later restrictions higher numbers than this one.
SELECT setval('restriction_numbers', greatest(:number::bigint, last_value)) FROM restriction_numbers;

-- name: put
-- Store an order, or a newer record of one that has not ended. Its effect is then due.
INSERT INTO officer_orders AS o (id, kind, number, header, wire, signer, is_authentic, granted, placed_by, ended_at, user_digest,
                         sealed_user, listed, size, homes)
VALUES (:id, :kind, :number, :header, :wire, :signer, :is_authentic, :granted, :placed_by, :ended_at, :user_digest,
        :sealed_user, :listed, :size, :homes)
ON CONFLICT (id) DO UPDATE
SET wire = excluded.wire, signer = excluded.signer, is_authentic = excluded.is_authentic, granted = excluded.granted,
    ended_at = excluded.ended_at, verdict = NULL
WHERE o.ended_at IS NULL;

-- name: widen
-- Record what an order is about to cover, so that its end undoes that even after a crash.
UPDATE officer_orders SET covered = ARRAY(SELECT unnest(covered) UNION SELECT unnest(:covered::bytea[])),
                  hidden = ARRAY(SELECT unnest(hidden) UNION SELECT unnest(:hidden::bytea[])), verdict = NULL
WHERE id = :id;

-- name: set_verdict
-- Record that the newest record is in effect.
UPDATE officer_orders SET verdict = :verdict, changed = :changed WHERE id = :id;

-- name: hidden
-- The listed memories that a restriction hides here, with those derived from them.
SELECT hidden FROM officer_orders WHERE id = :id;

-- name: listed
-- The memories that an order lists.
SELECT listed FROM officer_orders WHERE id = :id;

-- name: retire
-- Drop all that an ended order has covered.
UPDATE officer_orders SET user_digest = NULL, sealed_user = NULL, listed = NULL, covered = '{}', hidden = '{}', step = NULL
WHERE id = :id AND ended_at IS NOT NULL;

-- name: set_step
-- Let a step of a registered request wait for an order.
UPDATE officer_orders SET step = :step WHERE id = :id;

-- name: lock_step
-- That step, with a lock on the order.
SELECT step FROM officer_orders WHERE id = :id FOR NO KEY UPDATE;

-- name: still_restricted
-- Those of the memories that an open restriction lists, or whose user is restricted.
SELECT given.id FROM unnest(:ids::bytea[]) AS given (id)
WHERE given.id IN (SELECT unnest(hidden) FROM officer_orders WHERE kind = 'restriction' AND ended_at IS NULL AND cardinality(hidden) > 0)
   OR EXISTS (SELECT FROM memories m JOIN scopes s ON s.user_digest = user_digest(m.user_id) AND s.restricted
              WHERE m.id = given.id AND s.owner_id IN (m.agent_id, m.project_id));

-- name: restricted_users
-- The users who are restricted, each with the agent or project.
SELECT owner_kind, owner_id, user_digest FROM scopes
WHERE user_digest IS NOT NULL AND restricted AND (:user::bytea IS NULL OR user_digest = :user);

-- name: erased_since
-- Whether one of these scopes has a fence from after a timestamp.
SELECT EXISTS (SELECT FROM fences WHERE scope_kind IN ('user', 'agent', 'project')
               AND scope_handle = ANY (:handles::bytea[]) AND hlc > :hlc);

-- name: has_waiting_erasures
-- Whether a peer has yet to hear of an erasure.
SELECT EXISTS (SELECT FROM outbox WHERE state IN ('ready', 'sent') AND topic IN ('gossip.fence', 'erasure.notice'));

-- name: user_id
-- The id with this digest, if a memory has it.
SELECT user_id FROM memories WHERE user_id IS NOT NULL AND user_digest(user_id) = :user LIMIT 1;

-- name: holds_without_order
-- The open holds that no order stands for, each with its scope or its memories.
SELECT h.hold_id, h.ground, h.placed_by, h.placed_at, h.review_at, s.user_digest,
       coalesce(s.owner_kind, s.kind) AS owner_kind, coalesce(s.owner_id, s.ext_id) AS owner_id,
       array_agg(h.memory_id::bytea) FILTER (WHERE h.scope_id IS NULL) AS memories
FROM erasure_holds h LEFT JOIN scopes s USING (scope_id)
WHERE h.released_at IS NULL AND NOT EXISTS (SELECT FROM officer_orders o WHERE o.kind = 'hold' AND o.number = h.hold_id)
GROUP BY h.hold_id, h.ground, h.placed_by, h.placed_at, h.review_at, s.scope_id ORDER BY h.hold_id;

-- name: restrictions_without_order
-- The restricted memories that no order lists, by the time of their restriction. Those of a time are left out if all
-- belong to restricted users.
SELECT m.restricted_at, array_agg(m.id::bytea ORDER BY m.id) AS memories FROM memories m
WHERE m.restricted_at IS NOT NULL
  AND m.id NOT IN (SELECT unnest(hidden) FROM officer_orders WHERE kind = 'restriction')
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id OFFSET 0)
GROUP BY m.restricted_at
HAVING NOT bool_and(EXISTS (SELECT FROM scopes s WHERE s.user_digest = user_digest(m.user_id) AND s.restricted
                            AND s.owner_id IN (m.agent_id, m.project_id)))
ORDER BY m.restricted_at;

-- name: answers
-- What nodes have answered to these orders.
SELECT order_id, node_id, verdict, changed FROM order_answers WHERE order_id = ANY (:ids::bytea[]);

-- name: put_answer
-- Store a node's answer.
INSERT INTO order_answers (order_id, node_id, verdict, changed) VALUES (:id, :node_id, :verdict, :changed)
ON CONFLICT (order_id, node_id) DO UPDATE SET verdict = excluded.verdict, changed = excluded.changed;

-- name: drop_answers
-- Delete the answers to orders, of one node or of all.
DELETE FROM order_answers WHERE order_id = ANY (:ids::bytea[]) AND node_id = coalesce(:node_id::bytea, node_id);

-- name: drop_frames
-- Delete the frames about an order, for some peers or for all.
DELETE FROM outbox WHERE topic IN ('order.placed', 'order.ended') AND subject = :id
  AND (:peers::bytea[] IS NULL OR peer = ANY (:peers));

-- name: queued
-- The peers that have a frame about each order waiting.
SELECT subject, peer FROM outbox WHERE state IN ('ready', 'sent') AND topic IN ('order.placed', 'order.ended');

-- name: count_with_users
-- The number of orders that name one user, or that name any user of an owner or of the agents of that project.
SELECT count(*) FROM officer_orders
WHERE user_digest = :user::bytea OR (:user::bytea IS NULL AND user_digest IS NOT NULL AND covered && ARRAY(
    SELECT :owner::bytea UNION ALL SELECT agent_id FROM agents WHERE project_id = :owner::bytea
    UNION ALL SELECT agent_id FROM agent_cards WHERE project_id = :owner::bytea));
