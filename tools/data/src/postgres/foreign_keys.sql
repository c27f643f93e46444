-- The foreign keys on or to the columns $2 of the table $1, and if $3 is true, all that refer to the table.
-- Each comes with the statements that drop it and make it again. Its own table may be dropped in between.
SELECT format('%I of %s', conname, conrelid::regclass),
    format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname),
    format('DO %L', format(
        'BEGIN IF to_regclass(%1$L) IS NOT NULL THEN
            ALTER TABLE %1$s ADD CONSTRAINT %2$I %3$s; COMMENT ON CONSTRAINT %2$I ON %1$s IS %4$L;
         END IF; END',
        conrelid::regclass, conname, pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint')))
FROM pg_constraint,
    (SELECT array_agg(attnum) AS numbers FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = ANY ($2::text[])) retyped
WHERE contype = 'f' AND conparentid = 0
    AND (conrelid = to_regclass($1) AND conkey && numbers OR confrelid = to_regclass($1) AND ($3 OR confkey && numbers))
