-- Filters on items reach into nested values; see storage/item_conditions.py.

-- A JSON number, or a string that spells one.
CREATE FUNCTION json_number(given jsonb) RETURNS numeric
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN jsonb_typeof(given) = 'number'
                  OR given #>> '{}' ~ '^[-+]?([0-9]{1,200}([.][0-9]{0,200})?|[.][0-9]{1,200})([eE][-+]?[0-9]{1,3})?$'
                THEN (given #>> '{}')::numeric END;

CREATE FUNCTION item_matches(item jsonb, conditions jsonb) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN NOT EXISTS (
        SELECT FROM jsonb_to_recordset(conditions) AS c (path text[], comparison text, wanted jsonb),
        LATERAL (SELECT coalesce(item #> c.path, 'null') AS found, coalesce(c.wanted, 'null') AS wanted) v,
        LATERAL (SELECT coalesce(
            sign(json_number(v.found) - json_number(v.wanted)),
            CASE WHEN jsonb_typeof(v.found) = 'string' AND jsonb_typeof(v.wanted) = 'string'
                 THEN ((v.found #>> '{}') COLLATE "C" > (v.wanted #>> '{}'))::integer
                    - ((v.found #>> '{}') COLLATE "C" < (v.wanted #>> '{}'))::integer END
        ) AS sign) o
        WHERE (CASE c.comparison
            WHEN '$eq' THEN v.found = v.wanted
            WHEN '$ne' THEN v.found <> v.wanted
            WHEN '$gt' THEN o.sign > 0
            WHEN '$gte' THEN o.sign >= 0
            WHEN '$lt' THEN o.sign < 0
            WHEN '$lte' THEN o.sign <= 0
            WHEN 'object' THEN jsonb_typeof(v.found) = 'object'
            WHEN 'array' THEN CASE WHEN jsonb_typeof(v.found) = 'array'
                                   THEN to_jsonb(jsonb_array_length(v.found)) = v.wanted END
        END) IS NOT TRUE
    );
