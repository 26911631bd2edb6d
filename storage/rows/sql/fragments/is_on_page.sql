-- Whether a list, newest first, has the live row `m` after its cursor. `among` may have all that can pass the filters.
{is_listed} AND {has_words} AND (:among::bytea[] IS NULL OR m.id = ANY (:among))
AND (:before_at::timestamptz IS NULL
     OR (m.created_at, m.first_hlc, m.id) < (:before_at::timestamptz, :before_hlc::bigint, :before_id::bytea))
