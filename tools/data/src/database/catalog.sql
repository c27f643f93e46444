-- The catalog of the schema $1 as JSON, in the shape of `catalog.rs`. It needs PostgreSQL 12.
WITH RECURSIVE space AS (
    SELECT oid, nspname FROM pg_namespace WHERE nspname = coalesce($1::text, current_schema())
), relations AS (
    SELECT c.*, format('%I.%I', nspname, relname) AS path FROM pg_class c JOIN space ON relnamespace = space.oid
), tables AS (
    SELECT * FROM relations WHERE relkind IN ('r', 'p') AND NOT relispartition
), layers AS (
    -- Each step removes a domain or an array from a column's type.
    SELECT attrelid, attnum, atttypid AS type, atttypmod AS modifier, false AS is_array, attnotnull AS is_required,
        NULL::text COLLATE "C" AS fallback, 0 AS depth
    FROM pg_attribute JOIN tables ON attrelid = tables.oid WHERE attnum > 0 AND NOT attisdropped
    UNION ALL
    SELECT attrelid, attnum, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, greatest(modifier, typtypmod),
        is_array OR typtype <> 'd', is_required OR typnotnull AND NOT is_array,
        coalesce(fallback, CASE WHEN NOT is_array THEN typdefault END), depth + 1
    FROM layers JOIN pg_type t ON t.oid = type WHERE typtype = 'd' OR typoutput = 'array_out'::regproc AND NOT is_array
), columns AS (
    SELECT DISTINCT ON (attrelid, attnum) layers.*, attname, attgenerated, attcollation,
        coalesce(pg_get_expr(adbin, adrelid), fallback) AS expression,
        -- A sequence need not be owned by the column that it fills.
        CASE WHEN attidentity <> '' THEN pg_get_serial_sequence(attrelid::regclass::text, attname) ELSE (
            SELECT min(s.oid::regclass::text) FROM pg_depend JOIN pg_class s ON s.oid = refobjid AND relkind = 'S'
            WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass
        ) END AS sequence
    FROM layers JOIN pg_attribute USING (attrelid, attnum) LEFT JOIN pg_attrdef d ON (adrelid, adnum) = (attrelid, attnum)
    ORDER BY attrelid, attnum, depth DESC
), indexes AS (
    SELECT i.*, relname, (to_jsonb(i) ->> 'indnullsnotdistinct')::bool AS has_equal_nulls,
        ARRAY(
            SELECT attname FROM unnest(indkey) WITH ORDINALITY k (number, place)
            JOIN pg_attribute ON (attrelid, attnum) = (indrelid, number) WHERE place <= indnkeyatts ORDER BY place
        ) AS names,
        CASE WHEN indpred IS NOT NULL THEN 'partial indexes' WHEN indexprs IS NOT NULL THEN 'indexes over expressions'
            WHEN amname NOT IN ('btree', 'hash') THEN amname || ' indexes' WHEN NOT indisvalid THEN 'invalid indexes' END AS lack
    FROM pg_index i JOIN relations c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam
    WHERE indrelid IN (SELECT oid FROM tables)
), left_out (kind, name) AS (
    SELECT lack, relname::text FROM indexes WHERE lack IS NOT NULL
    UNION ALL SELECT CASE relkind WHEN 'f' THEN 'foreign tables' ELSE 'views' END, relname FROM relations WHERE relkind IN ('v', 'm', 'f')
    UNION ALL SELECT 'sequences that fill no column', relname FROM relations
        WHERE relkind = 'S' AND NOT EXISTS (SELECT FROM columns WHERE sequence::regclass = relations.oid)
    UNION ALL SELECT 'triggers', relname || '.' || tgname FROM pg_trigger JOIN relations t ON t.oid = tgrelid WHERE NOT tgisinternal
    UNION ALL SELECT 'rules', relname || '.' || rulename FROM pg_rewrite JOIN tables t ON t.oid = ev_class
    UNION ALL SELECT 'row security policies', relname || '.' || polname FROM pg_policy JOIN tables t ON t.oid = polrelid
    UNION ALL SELECT 'functions', proname FROM pg_proc p JOIN space ON pronamespace = space.oid
        WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype IN ('e', 'i'))
    UNION ALL SELECT CASE contype WHEN 'c' THEN 'checks' ELSE 'exclusion constraints' END, conname FROM pg_constraint
        WHERE contype IN ('c', 'x') AND (conrelid IN (SELECT oid FROM tables) OR contypid IN (SELECT type FROM layers))
    UNION ALL SELECT 'limits of length and precision', relname FROM columns JOIN tables t ON t.oid = attrelid
        WHERE modifier >= 0 AND type IN ('varchar'::regtype, 'bpchar'::regtype, 'numeric'::regtype)
    UNION ALL SELECT 'collations', relname || '.' || attname FROM columns JOIN tables t ON t.oid = attrelid
        JOIN pg_collation c ON c.oid = attcollation WHERE collname NOT IN ('default', 'C', 'POSIX')
    UNION ALL SELECT 'tables of other schemas', nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
        WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema$)' AND n.oid NOT IN (SELECT oid FROM space)
), gaps (difference, name) AS (
    SELECT kind || ' are left out', name FROM left_out
    UNION ALL SELECT 'partitions become one table, without the indexes and foreign keys of single partitions', relname
        FROM tables WHERE relkind = 'p'
    UNION ALL SELECT 'inheritance is left out, so the parent lacks the rows of', relname FROM pg_inherits JOIN tables t ON t.oid = inhrelid
    UNION ALL SELECT 'generated columns become plain fields', relname || '.' || attname FROM columns JOIN tables t ON t.oid = attrelid
        WHERE attgenerated <> ''
    UNION ALL SELECT 'the padding of char(n) stays, and counts in comparisons', relname || '.' || attname FROM columns
        JOIN tables t ON t.oid = attrelid WHERE type = 'bpchar'::regtype
    UNION ALL SELECT 'several sequences become one, which continues after the highest', relname FROM columns JOIN tables t ON t.oid = attrelid
        GROUP BY relname HAVING count(DISTINCT sequence) > 1
    UNION ALL SELECT 'each table gets its own copy of a shared sequence', sequence FROM columns WHERE sequence IS NOT NULL
        GROUP BY sequence HAVING count(DISTINCT attrelid) > 1
    UNION ALL SELECT 'sequences count up by 1, and never cycle', sequence FROM columns JOIN pg_sequence ON seqrelid = sequence::regclass
        WHERE seqincrement <> 1 OR seqcycle
    UNION ALL SELECT 'DEFERRABLE is left out, so each write must be unique', relname FROM indexes WHERE NOT indimmediate
    UNION ALL SELECT 'the import refuses references to missing rows, also if they are NOT VALID', conname FROM pg_constraint
        JOIN tables t ON t.oid = conrelid WHERE contype = 'f' AND NOT convalidated
    UNION ALL SELECT 'NULLS NOT DISTINCT is left out', relname FROM indexes WHERE has_equal_nulls
    UNION ALL SELECT 'MATCH FULL is left out', conname FROM pg_constraint JOIN tables t ON t.oid = conrelid
        WHERE confmatchtype = 'f' AND cardinality(conkey) > 1
)
SELECT json_strip_nulls(json_build_object(
    'gaps', (SELECT json_object_agg(difference, names) FROM (SELECT difference, json_agg(name) AS names FROM gaps GROUP BY 1) grouped),
    'tables', json_agg(json_build_object(
        'name', relname,
        'path', CASE relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || path,
        'columns', (
            SELECT json_agg(json_build_object(
                'name', attname,
                'declared', format_type(type, NULL),
                -- The scale has 11 bits with a sign.
                'digits', CASE WHEN type = 'numeric'::regtype AND modifier >= 4
                    THEN ARRAY[(modifier - 4) >> 16, (((modifier - 4) & 2047) # 1024) - 1024] END,
                'is_array', is_array,
                'labels', (SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = type HAVING every(enumlabel <> '')),
                'is_optional', NOT is_required,
                'default', CASE WHEN attgenerated = '' AND (sequence IS NULL OR expression NOT LIKE 'nextval(%') THEN expression END,
                'sequence', sequence,
                'comment', col_description(attrelid, attnum)
            ) ORDER BY attnum) FROM columns WHERE attrelid = t.oid
        ),
        'key', (SELECT names FROM indexes WHERE indrelid = t.oid AND indisprimary),
        'indexes', (
            SELECT json_agg(json_build_object('columns', names, 'is_unique', indisunique) ORDER BY relname)
            FROM indexes WHERE indrelid = t.oid AND lack IS NULL AND NOT indisprimary
        ),
        'references', (
            SELECT json_agg(json_build_object(
                'columns', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY (conkey) ORDER BY array_position(conkey, attnum)),
                'table', coalesce((SELECT relname FROM tables WHERE oid = confrelid), ''),
                'targets', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY (confkey) ORDER BY array_position(confkey, attnum)),
                'on_delete', CASE WHEN to_jsonb(c) ->> 'confdelsetcols' IS NOT NULL THEN 'SET some columns' ELSE
                    CASE confdeltype WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL' WHEN 'd' THEN 'SET DEFAULT' ELSE 'NO ACTION' END END,
                'acts_on_update', confupdtype NOT IN ('a', 'r')
            ) ORDER BY conname) FROM pg_constraint c WHERE conrelid = t.oid AND contype = 'f' AND conparentid = 0
        )
    ) ORDER BY relname)
))::text FROM tables t
