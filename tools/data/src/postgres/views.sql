-- The views that use the columns $2 of the table $1, and the views of those, in the order in which they can be dropped.
-- Each comes with the statements that make it again. One that has more than these restore is left out, so PostgreSQL refuses
-- the change and names it.
WITH RECURSIVE uses AS (
    SELECT ev_class AS view, refobjid AS used, refobjsubid AS number
    FROM pg_depend JOIN pg_rewrite ON classid = 'pg_rewrite'::regclass AND objid = pg_rewrite.oid
    WHERE refclassid = 'pg_class'::regclass AND ev_class <> refobjid
), found AS (
    SELECT view, 0 AS depth FROM uses JOIN pg_attribute ON (attrelid, attnum) = (used, number)
    WHERE used = to_regclass($1) AND attname = ANY ($2::text[])
    UNION
    SELECT uses.view, depth + 1 FROM found JOIN uses ON used = found.view WHERE depth < 100
), roles AS (
    SELECT oid AS grantee, quote_ident(rolname) AS role FROM pg_roles UNION ALL SELECT 0, 'PUBLIC'
)
SELECT name, concat(
    format('CREATE VIEW %s %s AS %s', name, 'WITH (' || array_to_string(reloptions, ', ') || ')', pg_get_viewdef(view)),
    format('COMMENT ON VIEW %s IS %L;', name, obj_description(view, 'pg_class')),
    (SELECT string_agg(format('COMMENT ON COLUMN %s.%I IS %L;', name, attname, col_description(view, attnum)), '')
     FROM pg_attribute WHERE attrelid = view),
    -- Default privileges must not add readers.
    (SELECT string_agg(format('REVOKE ALL ON %s FROM %s;', name, role), '')
     FROM pg_default_acl, aclexplode(defaclacl) JOIN roles USING (grantee)),
    format('ALTER VIEW %s OWNER TO %s;', name, relowner::regrole),
    (SELECT string_agg(format('GRANT %s ON %s TO %s%s;', privilege_type, name, role,
                              CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), '')
     FROM aclexplode(coalesce(relacl, acldefault('r', relowner))) JOIN roles USING (grantee))
)
FROM (SELECT view, max(depth) AS depth FROM found GROUP BY view) views
JOIN pg_class ON pg_class.oid = view, format('%s.%I', relnamespace::regnamespace, relname) AS name
WHERE relkind = 'v' AND NOT relhastriggers
    AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = view AND (attacl IS NOT NULL OR atthasdef))
    AND NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = view AND rulename <> '_RETURN')
ORDER BY depth DESC
