-- Without a pending list, for which the planner read the whole log to find the recalls of deleted memories.

ALTER INDEX recall_log_memories SET (fastupdate = off);
SELECT gin_clean_pending_list('recall_log_memories');
