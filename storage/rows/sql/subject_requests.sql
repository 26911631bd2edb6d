-- The register of data subject requests (GDPR).

-- name: insert
-- Insert a request; it is due a month after it was received.
INSERT INTO subject_requests (reference, basis, received_at, due_at, identity_checked_at)
VALUES (:reference, :basis, :received_at,
        (:received_at::timestamptz AT TIME ZONE 'UTC' + interval '1 month') AT TIME ZONE 'UTC', :identity_checked_at)
RETURNING number;

-- name: repeat
-- Insert or replace a request from the log. If its number is that of another request, it takes the
-- number that it got before, or else a new one.
INSERT INTO subject_requests (number, reference, basis, received_at, due_at, identity_checked_at, extension_reason,
                              decision, refusal_ground, decided_at, erasures, unreached, steps)
OVERRIDING SYSTEM VALUE
SELECT CASE WHEN NOT EXISTS (SELECT FROM subject_requests WHERE number = :number::bigint
                             AND (reference, received_at) <> (:reference::text, :received_at::timestamptz))
            THEN :number::bigint
            ELSE coalesce((SELECT max(number) FROM subject_requests
                           WHERE (reference, received_at) = (:reference::text, :received_at::timestamptz)),
                          nextval('subject_requests_number_seq')) END,
       :reference::text, :basis::text, :received_at::timestamptz, :due_at::timestamptz, :identity_checked_at::timestamptz,
       :extension_reason::text, :decision::text, :refusal_ground::text, :decided_at::timestamptz, :erasures::text[],
       :unreached::text[], :steps::text[]
ON CONFLICT (number) DO UPDATE SET
    due_at = excluded.due_at, identity_checked_at = excluded.identity_checked_at,
    extension_reason = excluded.extension_reason, decision = excluded.decision,
    refusal_ground = excluded.refusal_ground, decided_at = excluded.decided_at, erasures = excluded.erasures,
    unreached = excluded.unreached, steps = excluded.steps;

-- name: skip_used_numbers
-- Continue the numbers after the highest one.
SELECT setval('subject_requests_number_seq', greatest(max(number), pg_sequence_last_value('subject_requests_number_seq')))
FROM subject_requests;

-- name: lock
-- Lock a request until commit.
SELECT FROM subject_requests WHERE number = :number FOR UPDATE;

-- name: page
-- Requests, newest first: the one with `number`, or those below `before`; answered ones only with
-- `answered`. `last_at` is the latest date to which `due_at` can be extended.
SELECT number, reference, basis, received_at, due_at, identity_checked_at, extension_reason, decision,
       refusal_ground, decided_at, erasures, unreached, steps,
       (received_at AT TIME ZONE 'UTC' + interval '3 months') AT TIME ZONE 'UTC' AS last_at
FROM subject_requests
WHERE (:number::bigint IS NULL OR number = :number) AND (:answered OR decided_at IS NULL)
  AND (:before::bigint IS NULL OR number < :before)
ORDER BY number DESC LIMIT :limit;

-- name: check_identity
-- Record when the identity of the person was first checked.
UPDATE subject_requests SET identity_checked_at = coalesce(identity_checked_at, :now) WHERE number = :number;

-- name: extend
-- Extend the due date, with the reason.
UPDATE subject_requests SET due_at = :due_at, extension_reason = :reason WHERE number = :number;

-- name: decide
-- Record the decision.
UPDATE subject_requests SET decision = :decision, refusal_ground = :refusal_ground, decided_at = :now
WHERE number = :number;

-- name: add_erasure
-- Record an erasure that fulfils the request, which outdates the last check and search; returns no row if it is
-- recorded already.
UPDATE subject_requests
SET erasures = erasures || :erasure_id::text, steps = array_remove(array_remove(steps, 'check'), 'search'),
    unreached = ARRAY(SELECT gap FROM unnest(unreached) AS gap WHERE gap NOT LIKE 'check %')
WHERE number = :number AND NOT :erasure_id::text = ANY (erasures) RETURNING true;

-- name: set_steps
-- Record which kinds of steps were taken, and which nodes have missed one.
UPDATE subject_requests SET steps = :steps, unreached = :unreached WHERE number = :number;

-- name: with_reference
-- The requests with a reference, oldest first.
SELECT number FROM subject_requests WHERE reference = :reference ORDER BY number;

-- name: references_of
-- The references of the requests that these erasures fulfil, oldest request first.
SELECT erasure_id, reference FROM subject_requests, unnest(erasures) AS erasure_id
WHERE erasure_id = ANY (:erasure_ids::text[]) ORDER BY number;

-- name: waiting
-- Unanswered requests by due date; `due_soon` once four fifths of their time have passed, `overdue`
-- once the due day has ended in UTC.
SELECT number, due_at,
       CASE WHEN (due_at AT TIME ZONE 'UTC')::date < (:now::timestamptz AT TIME ZONE 'UTC')::date THEN 'overdue'
            WHEN :now - received_at >= (due_at - received_at) * 0.8 THEN 'due_soon'
            ELSE 'open' END AS state
FROM subject_requests WHERE decided_at IS NULL ORDER BY due_at, number LIMIT :limit;
