-- The kinds of steps that were taken for a request; `unreached` has what they have left open.
ALTER TABLE subject_requests ADD COLUMN steps text[] NOT NULL DEFAULT '{}';
UPDATE subject_requests SET steps = ARRAY(SELECT DISTINCT split_part(gap, ' ', 1) FROM unnest(unreached) AS gap ORDER BY 1)
WHERE unreached <> '{}';
