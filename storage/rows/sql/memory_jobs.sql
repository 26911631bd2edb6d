-- The queue of new memories that `node/memory/pipeline` compares with earlier ones.

-- name: newest
-- When the newest memory with a job was stored.
SELECT max(created_at) FROM memory_jobs WHERE kind = 'judge';

-- name: enqueue
-- Add jobs for live memories of the given agents that were stored since a time and have none.
INSERT INTO memory_jobs (memory_id, agent_id, project_id, kind, created_at)
SELECT h.memory_id, h.agent_id, h.project_id, 'judge', h.created_at FROM memory_history h
WHERE h.created_at >= :since AND h.event = 'created' AND h.agent_id = ANY (:agents::bytea[])
  AND NOT EXISTS (SELECT FROM memory_jobs j WHERE j.memory_id = h.memory_id AND j.kind = 'judge')
  AND EXISTS (SELECT FROM live_rows l WHERE l.id = h.memory_id)
ORDER BY h.created_at, h.id LIMIT :limit
ON CONFLICT (memory_id, kind) DO NOTHING
RETURNING created_at;

-- name: requeue
-- Judge memories again that changed, and the memories whose decision about one awaits review. A
-- reviewer's verdict stands.
UPDATE memory_jobs SET status = 'pending', attempts = 0, completed_at = NULL
WHERE status = 'completed' AND kind = 'judge' AND payload->>'settled' IS NULL
  AND ((memory_id = ANY (:ids::bytea[]) AND :itself::boolean)
       OR (target_id = ANY (:ids::bytea[]) AND (payload->>'review')::boolean));

-- name: enqueue_one
-- Judge a memory, for the first time or again, unless a reviewer has decided about it.
INSERT INTO memory_jobs (memory_id, agent_id, project_id, kind, created_at)
VALUES (:id, :agent_id, :project_id, 'judge', :at)
ON CONFLICT (memory_id, kind) DO UPDATE SET status = 'pending', attempts = 0, completed_at = NULL
WHERE memory_jobs.status = 'completed' AND memory_jobs.payload->>'settled' IS NULL;

-- name: release
-- Return leased jobs to the queue; those that used up their attempts become dead.
UPDATE memory_jobs SET
    status = CASE WHEN attempts >= :attempts THEN 'dead' ELSE 'pending' END,
    failed_at = CASE WHEN attempts >= :attempts THEN :now::timestamptz END,
    payload = jsonb_build_object('error', coalesce(:error::text, payload->>'error', 'interrupted'))
WHERE status = 'leased' AND (:ids::bigint[] IS NULL OR id = ANY (:ids::bigint[]));

-- name: lease
-- Lease the oldest jobs.
UPDATE memory_jobs SET status = 'leased', attempts = attempts + 1
WHERE id IN (SELECT id FROM memory_jobs WHERE status = 'pending' AND kind = 'judge'
             ORDER BY created_at, id LIMIT :limit FOR UPDATE SKIP LOCKED)
RETURNING id, memory_id, agent_id, target_id;

-- name: complete
-- Complete jobs and store the decision.
UPDATE memory_jobs SET status = 'completed', completed_at = :now, target_id = :target_id, payload = :payload::jsonb
WHERE id = ANY (:ids::bigint[]);

-- name: settle
-- Record a reviewer's verdict on the decision about a memory.
UPDATE memory_jobs SET payload = payload || jsonb_build_object('review', false, 'settled', :settled::text)
WHERE memory_id = :memory_id AND kind = 'judge' AND status = 'completed';

-- name: decisions
-- Decisions about live memories of an agent that name an earlier one, newest first.
SELECT j.memory_id, j.target_id, j.payload::text AS payload, j.completed_at
FROM memory_jobs j JOIN live_rows m ON m.id = j.memory_id JOIN live_rows t ON t.id = j.target_id
WHERE j.agent_id = :agent_id AND j.status = 'completed' AND m.user_id IS NOT DISTINCT FROM :user_id::text
  AND (:memory_id::bytea IS NULL OR j.memory_id = :memory_id::bytea)
  AND (NOT :review::boolean OR (j.payload->>'review')::boolean)
  AND (NOT :confined::boolean OR j.project_id IS NOT DISTINCT FROM :project_id::bytea)
ORDER BY j.completed_at DESC, j.id DESC LIMIT :limit OFFSET :offset;

-- name: count_jobs
-- The number of jobs by status.
SELECT status, count(*) AS jobs FROM memory_jobs GROUP BY status;

-- name: dead
-- The newest jobs that failed permanently.
SELECT memory_id, payload->>'error' AS error, attempts, failed_at FROM memory_jobs
WHERE status = 'dead' ORDER BY failed_at DESC, id DESC LIMIT :limit;

-- name: revive
-- Put all dead jobs back into the queue.
UPDATE memory_jobs SET status = 'pending', attempts = 0, failed_at = NULL WHERE status = 'dead';
