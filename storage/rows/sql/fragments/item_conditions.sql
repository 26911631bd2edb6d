-- Whether the value of the item `m` meets the conditions of `storage/items/conditions.py`.
(:equal::jsonb IS NULL OR item_value(m.content)::jsonb @> :equal::jsonb)
AND (:conditions::jsonb IS NULL OR item_matches(item_value(m.content)::jsonb, :conditions::jsonb))
