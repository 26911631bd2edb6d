-- The ids in `added`. It fails if a removal has left one of `marks` since its time in `seen`.
SELECT id FROM added
WHERE cardinality(:marks::bytea[]) = 0 OR (SELECT check_not_removed(:marks, :seen::bigint[], count(*)) FROM added)
