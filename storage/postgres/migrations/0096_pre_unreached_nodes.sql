-- The nodes that an export or a restriction for a request has not reached, each as STEP/NODE.
ALTER TABLE subject_requests ADD COLUMN unreached text[] NOT NULL DEFAULT '{}';
