-- The newest item under each key in a namespace and below, unless it is a deletion or has expired.
SELECT w.id, w.namespace, w.stamp FROM (
    SELECT DISTINCT ON (r.namespace, r.key) r.* FROM ({readable_items}) r
    WHERE r.namespace BETWEEN :first AND :last AND starts_with(r.namespace || '.', :prefix)
    ORDER BY r.namespace, r.key, r.stamp DESC, r.id DESC
) w
WHERE w.is_value AND (w.expires_at IS NULL OR w.expires_at > :now)
