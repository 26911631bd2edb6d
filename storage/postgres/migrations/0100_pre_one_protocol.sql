-- Nodes read only the form of a profile that has `keep_all_dim`. A peer sends its profile again.
DELETE FROM profiles WHERE position('keep_all_dim'::bytea IN body) = 0;

-- Every peer knows end users.
ALTER TABLE peers DROP COLUMN knows_users;
