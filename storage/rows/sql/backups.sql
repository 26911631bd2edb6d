-- What a backup needs to know about the tables; names are quoted and have their schema.

-- name: tables
-- The ordinary tables with their stored columns, in the schema `public`, apart from those of extensions.
SELECT format('%I.%I', n.nspname, c.relname) AS name,
       c.relname::text AS own_name,
       ARRAY(SELECT a.attname::text FROM pg_attribute a
             WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
             ORDER BY a.attnum) AS columns,
       n.nspname::text AS schema_name, c.relname::text AS table_name
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind = 'r' AND n.nspname = 'public'
  AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')
ORDER BY 1;

-- name: sequence_values
-- Statements that give the sequences their present values.
SELECT format('SELECT pg_catalog.setval(%L, %s);', format('%I.%I', schemaname, sequencename), last_value)
FROM pg_sequences WHERE schemaname = 'public' AND last_value IS NOT NULL;

-- name: orphan_removals
-- For each foreign key with an action, a statement that takes it for rows whose parent is missing.
SELECT format(CASE k.confdeltype WHEN 'c' THEN 'DELETE FROM public.%1$I t' ELSE 'UPDATE public.%1$I t SET %2$I = NULL' END
              || ' WHERE t.%2$I IS NOT NULL AND NOT EXISTS (SELECT FROM public.%3$I p WHERE p.%4$I = t.%2$I)',
              child.relname, c.attname, parent.relname, p.attname)
FROM pg_constraint k
JOIN pg_class child ON child.oid = k.conrelid JOIN pg_class parent ON parent.oid = k.confrelid
JOIN pg_attribute c ON (c.attrelid, c.attnum) = (k.conrelid, k.conkey[1])
JOIN pg_attribute p ON (p.attrelid, p.attnum) = (k.confrelid, k.confkey[1])
WHERE k.contype = 'f' AND k.confdeltype IN ('c', 'n') AND k.connamespace = 'public'::regnamespace
ORDER BY 1;

-- name: other_schemas
-- The schemas besides `public` and those of PostgreSQL.
SELECT quote_ident(nspname) FROM pg_namespace
WHERE nspname !~ '^pg_' AND nspname NOT IN ('public', 'information_schema') ORDER BY 1;

-- name: relations
-- The tables, views and free sequences of the schema `public`, apart from those of extensions.
SELECT c.relname::text AS own_name, format('public.%I', c.relname) AS name FROM pg_class c
WHERE c.relnamespace = 'public'::regnamespace AND c.relkind IN ('r', 'p', 'v', 'm', 'f', 'S')
  AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid
                  AND (d.deptype = 'e' OR (c.relkind = 'S' AND d.deptype = 'i')))
ORDER BY 1;

-- name: vector_schema
-- The schema of pgvector.
SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'vector';

-- name: set_sequence
-- Give a sequence of the schema `public` its value, if it exists.
SELECT setval(oid, :value::bigint, :is_called::boolean) FROM pg_class
WHERE relnamespace = 'public'::regnamespace AND format('public.%I', relname) = :name::text;
