-- The table `c`, with a row for each cohort of an `AgeLimit`.
unnest(:keys::bytea[], :source_ids::text[], :starts::timestamptz[]) WITH ORDINALITY AS c (key, source_id, start, number)
