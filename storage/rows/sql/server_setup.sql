-- name: outside_grants
-- Roles that were granted rights on the given tables or their columns, apart from the owner, the
-- node's role, superusers, and a group role from which the node has all its rights.
WITH ours AS (
    SELECT oid, relname, relowner, relacl FROM pg_class
    WHERE relnamespace = 'public'::regnamespace AND relname = ANY (:tables::text[])
), grants AS (
    SELECT c.relname, c.relowner, (aclexplode(c.relacl)).grantee FROM ours c
    UNION
    SELECT c.relname, c.relowner, (aclexplode(a.attacl)).grantee
    FROM ours c JOIN pg_attribute a ON a.attrelid = c.oid AND a.attacl IS NOT NULL AND NOT a.attisdropped
), node AS (
    SELECT oid, oid IN (SELECT relowner FROM ours UNION SELECT grantee FROM grants) OR rolsuper AS has_own_rights
    FROM pg_roles WHERE rolname = current_user
)
SELECT coalesce(quote_ident(r.rolname), 'PUBLIC') AS role,
       array_agg(DISTINCT g.relname::text ORDER BY g.relname::text) AS tables,
       min(g.relowner::regrole::text) AS owner
FROM grants g CROSS JOIN node LEFT JOIN pg_roles r ON r.oid = g.grantee
WHERE g.grantee = 0 OR (g.grantee NOT IN (g.relowner, node.oid) AND NOT r.rolsuper
                        AND (node.has_own_rights OR NOT pg_has_role(r.oid, 'USAGE')))
GROUP BY 1 ORDER BY 1;

-- name: default_grants
-- Roles that are granted rights on the tables that the owner of `memories` creates from now on.
SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role,
       d.defaclnamespace <> 0 AS in_schema
FROM pg_default_acl d, aclexplode(d.defaclacl) a
WHERE d.defaclobjtype = 'r' AND d.defaclnamespace IN (0, 'public'::regnamespace)
  AND d.defaclrole = (SELECT relowner FROM pg_class WHERE oid = 'public.memories'::regclass);

-- name: outside_members
-- Other roles that inherit access to all tables: from their owner, the node's role, or a predefined
-- role.
WITH insiders AS (
    SELECT relowner AS oid FROM pg_class WHERE oid = 'public.memories'::regclass
    UNION SELECT oid FROM pg_roles WHERE rolname = current_user
)
SELECT DISTINCT quote_ident(r.rolname) AS role, quote_ident(g.rolname) AS member_of
FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.member JOIN pg_roles g ON g.oid = m.roleid
WHERE (g.rolname IN ('pg_read_all_data', 'pg_write_all_data') OR (g.oid IN (TABLE insiders) AND NOT g.rolsuper))
  AND r.oid NOT IN (TABLE insiders) AND NOT r.rolsuper AND pg_has_role(r.oid, g.oid, 'USAGE')
ORDER BY 1, 2;

-- name: has_other_tables
-- Whether the schema has tables or views besides the given ones.
SELECT EXISTS (SELECT FROM pg_class WHERE relnamespace = 'public'::regnamespace
               AND relkind IN ('r', 'p', 'v', 'm', 'f') AND relname <> ALL (:tables::text[]));

-- name: waits_for_standby
-- Whether a commit of this session waits until a standby has it.
SELECT current_setting('synchronous_standby_names') <> ''
   AND current_setting('synchronous_commit') NOT IN ('off', 'local');

-- name: long_transactions
-- Transactions in any database that have written and stayed open for long, oldest first. The start
-- of another role's transaction may be hidden; then only the number of later ones counts. The
-- node's own statements, such as the rewrite of a table, are left out.
SELECT holder, later FROM (
    SELECT format('a transaction of the role %s in the database %s (pid %s)', usename, datname, pid) AS holder,
           age(backend_xid) AS later, now() - xact_start AS open_for
    FROM pg_stat_activity
    WHERE backend_xid IS NOT NULL AND usename IS NOT NULL
      AND NOT coalesce(usename = current_user AND datname = current_database() AND state = 'active', false)
    UNION ALL
    SELECT format('the prepared transaction %L in the database %s', gid, database), age(transaction), now() - prepared
    FROM pg_prepared_xacts
) AS found
WHERE open_for > interval '5 minutes' OR (later >= :later::integer AND coalesce(open_for > :least::interval, true))
ORDER BY later DESC LIMIT 3;
