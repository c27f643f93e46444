-- The catalog of the schema $1 as JSON, in the shape of `catalog.rs`. It needs PostgreSQL 12.
WITH RECURSIVE space AS (
    SELECT oid, nspname FROM pg_namespace WHERE nspname = coalesce($1::text, current_schema())
), relations AS (
    SELECT c.*, format('%I.%I', nspname, relname) AS path FROM pg_class c JOIN space ON relnamespace = space.oid
), tables AS (
    -- A partition is a table of its own only if its parents are in other schemas.
    SELECT * FROM relations r WHERE relkind IN ('r', 'p')
        AND NOT EXISTS (SELECT FROM pg_partition_ancestors(r.oid) WHERE relid <> r.oid AND relid IN (SELECT oid FROM relations))
), children AS (
    -- The partitions and child tables in any schema, whose rows a query of the root finds.
    SELECT t.oid AS root, relname AS root_name, inhrelid AS child FROM pg_inherits JOIN tables t ON t.oid = inhparent
    UNION SELECT root, root_name, inhrelid FROM children JOIN pg_inherits ON inhparent = child
), absorbed AS (
    SELECT * FROM children WHERE child NOT IN (SELECT oid FROM tables)
), containers (part, whole) AS (
    SELECT typbasetype, oid FROM pg_type WHERE typtype = 'd'
    UNION ALL SELECT oid, typarray FROM pg_type WHERE typarray <> 0
    UNION ALL SELECT atttypid, reltype FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE attnum > 0 AND reltype <> 0
), pointers AS (
    -- The types whose values name something else in this database, and the types that contain these.
    SELECT oid FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b'
        AND typname ~ '^(oid|oidvector|tid|refcursor|aclitem|reg.*)$'
    UNION SELECT whole FROM containers JOIN pointers ON part = pointers.oid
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
    SELECT i.*, relname, (to_jsonb(i) ->> 'indnullsnotdistinct')::bool AS has_equal_nulls, parts.*,
        CASE WHEN amname NOT IN ('btree', 'hash') THEN amname || ' indexes' WHEN NOT indisvalid THEN 'invalid indexes' END AS lack
    FROM pg_index i JOIN relations c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam, LATERAL (
        SELECT array_agg(coalesce(attname, '') ORDER BY place) AS names,
            string_agg(pg_get_indexdef(indexrelid, place::int, false), ', ' ORDER BY place) AS expressions,
            array_agg(CASE WHEN NOT collisdeterministic THEN 'other' WHEN opcname LIKE 'citext%' THEN 'ignores_case' ELSE 'exact' END
                ORDER BY place) AS collations
        FROM unnest(indkey::int2[], indcollation::oid[], indclass::oid[]) WITH ORDINALITY k (number, coll, class, place)
        LEFT JOIN pg_attribute ON (attrelid, attnum) = (indrelid, number)
        LEFT JOIN pg_collation l ON l.oid = coll LEFT JOIN pg_opclass o ON o.oid = class WHERE place <= indnkeyatts
    ) parts
    WHERE indrelid IN (SELECT oid FROM tables)
), left_out (loss, kind, name) AS (
    SELECT 'other', lack, relname::text FROM indexes WHERE lack IS NOT NULL AND NOT indisunique
    UNION ALL SELECT 'other', 'views', relname FROM relations WHERE relkind = 'v'
    UNION ALL SELECT 'data', CASE relkind WHEN 'f' THEN 'foreign tables' ELSE 'materialized views' END, relname FROM relations
        WHERE relkind IN ('m', 'f') AND oid NOT IN (SELECT child FROM children)
    UNION ALL SELECT 'other', 'sequences that fill no column', relname FROM relations
        WHERE relkind = 'S' AND NOT EXISTS (SELECT FROM columns WHERE sequence::regclass = relations.oid)
    UNION ALL SELECT 'rule', 'triggers', relname || '.' || tgname FROM pg_trigger JOIN relations t ON t.oid = tgrelid WHERE NOT tgisinternal
    UNION ALL SELECT 'rule', 'rules', relname || '.' || rulename FROM pg_rewrite JOIN tables t ON t.oid = ev_class
    UNION ALL SELECT 'rule', 'row security policies', relname || '.' || polname FROM pg_policy JOIN tables t ON t.oid = polrelid
    UNION ALL SELECT 'other', 'functions', proname FROM pg_proc p JOIN space ON pronamespace = space.oid
        WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype IN ('e', 'i'))
    UNION ALL SELECT 'rule', 'checks', conname FROM pg_constraint
        WHERE contype = 'c' AND (conrelid IN (SELECT oid FROM tables) OR contypid IN (SELECT type FROM layers))
    UNION ALL SELECT 'rule', 'limits of length and precision', relname FROM columns JOIN tables t ON t.oid = attrelid
        WHERE modifier >= 0 AND type IN ('varchar'::regtype, 'bpchar'::regtype, 'numeric'::regtype)
    UNION ALL SELECT 'other', 'collations', relname || '.' || attname FROM columns JOIN tables t ON t.oid = attrelid
        JOIN pg_collation c ON c.oid = attcollation WHERE collname NOT IN ('default', 'C', 'POSIX')
    UNION ALL SELECT 'data', 'tables of other schemas', nspname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema$)' AND n.oid NOT IN (SELECT oid FROM space)
            AND c.oid NOT IN (SELECT child FROM children)
    UNION ALL SELECT 'data', 'columns that only child tables have', child::regclass || '.' || attname FROM absorbed
        JOIN pg_attribute a ON attrelid = child WHERE attnum > 0 AND NOT attisdropped AND NOT EXISTS (
            SELECT FROM children c JOIN columns ON attrelid = c.root WHERE c.child = a.attrelid AND attname = a.attname
        )
    UNION ALL SELECT 'rule', 'foreign keys of single partitions and child tables', root_name FROM absorbed
        JOIN pg_constraint ON conrelid = child WHERE contype = 'f' AND conparentid = 0
), not_unique (kind, name) AS (
    SELECT 'unique ' || lack, relname::text FROM indexes WHERE lack IS NOT NULL AND indisunique
    UNION ALL SELECT 'exclusion constraints', conname FROM pg_constraint
        WHERE contype = 'x' AND conrelid IN (SELECT oid FROM tables UNION SELECT child FROM children)
    UNION ALL SELECT 'unique indexes of single partitions and child tables', root_name FROM absorbed JOIN pg_index ON indrelid = child
        JOIN pg_class c ON c.oid = indexrelid WHERE indisunique AND NOT relispartition
), gaps (loss, difference, name) AS (
    SELECT loss, kind || ' are left out', name FROM left_out
    UNION ALL SELECT 'rule', kind || ' are left out, so duplicates will be accepted', name FROM not_unique
    UNION ALL SELECT 'other', 'partitions become one table, without the indexes of single partitions', relname
        FROM tables WHERE relkind = 'p'
    UNION ALL SELECT 'other', 'a table also gets the rows of the tables that inherit from it, unless the import has --without-children',
        relname FROM tables WHERE relkind = 'r' AND oid IN (SELECT root FROM children)
    UNION ALL SELECT 'rule', 'generated columns become plain fields', relname || '.' || attname FROM columns
        JOIN tables t ON t.oid = attrelid WHERE attgenerated <> ''
    UNION ALL SELECT 'other', 'the padding of char(n) stays, and counts in comparisons', relname || '.' || attname FROM columns
        JOIN tables t ON t.oid = attrelid WHERE type = 'bpchar'::regtype
    UNION ALL SELECT 'other', 'several sequences become one, which continues after the highest', relname FROM columns
        JOIN tables t ON t.oid = attrelid GROUP BY relname HAVING count(DISTINCT sequence) > 1
    UNION ALL SELECT 'other', 'each table gets its own copy of a shared sequence', sequence FROM columns WHERE sequence IS NOT NULL
        GROUP BY sequence HAVING count(DISTINCT attrelid) > 1
    UNION ALL SELECT 'other', 'sequences count up by 1, and never cycle', sequence FROM columns
        JOIN pg_sequence ON seqrelid = sequence::regclass WHERE seqincrement <> 1 OR seqcycle
    UNION ALL SELECT 'other', 'DEFERRABLE is left out, so each write must be unique', relname FROM indexes WHERE NOT indimmediate
    UNION ALL SELECT 'other', 'the import refuses references to missing rows, also if they are NOT VALID', conname FROM pg_constraint
        JOIN tables t ON t.oid = conrelid WHERE contype = 'f' AND NOT convalidated
    UNION ALL SELECT 'rule', 'NULLS NOT DISTINCT is left out, so duplicates will be accepted if a value is absent', relname FROM indexes
        WHERE has_equal_nulls
    UNION ALL SELECT 'rule', 'MATCH FULL is left out', conname FROM pg_constraint JOIN tables t ON t.oid = conrelid
        WHERE confmatchtype = 'f' AND cardinality(conkey) > 1
)
SELECT json_strip_nulls(json_build_object(
    'gaps', (
        SELECT json_object_agg(loss, differences) FROM (
            SELECT loss, json_object_agg(difference, names) AS differences
            FROM (SELECT loss, difference, json_agg(name) AS names FROM gaps GROUP BY 1, 2) grouped GROUP BY 1
        ) ranked
    ),
    'tables', json_agg(json_build_object(
        'name', relname,
        'path', path,
        'has_children', relkind = 'r' AND t.oid IN (SELECT root FROM children),
        'columns', (
            SELECT json_agg(json_build_object(
                'name', attname,
                -- The name of an extension's type may come with its schema.
                'declared', coalesce((SELECT typname::text FROM pg_type WHERE oid = type AND typname = 'citext'), format_type(type, NULL)),
                'is_pointer', type IN (SELECT oid FROM pointers),
                'collation', (SELECT 'other' FROM pg_collation WHERE oid = attcollation AND NOT collisdeterministic),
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
            SELECT json_agg(json_build_object(
                'name', relname, 'columns', names, 'collations', collations, 'is_unique', indisunique,
                'definition', CASE WHEN indexprs IS NOT NULL OR indpred IS NOT NULL
                    THEN format('CREATE INDEX i ON t (%s)', expressions) || coalesce(' WHERE ' || pg_get_expr(indpred, indrelid), '') END
            ) ORDER BY relname)
            FROM indexes WHERE indrelid = t.oid AND lack IS NULL
        ),
        'references', (
            SELECT json_agg(json_build_object(
                'columns', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY (conkey) ORDER BY array_position(conkey, attnum)),
                'table', coalesce((SELECT relname FROM tables WHERE oid = confrelid), ''),
                'targets', ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY (confkey) ORDER BY array_position(confkey, attnum)),
                'on_delete', CASE WHEN to_jsonb(c) ->> 'confdelsetcols' IS NOT NULL THEN 'SET some columns' ELSE
                    CASE confdeltype WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL' WHEN 'd' THEN 'SET DEFAULT' ELSE 'NO ACTION' END END,
                'acts_on_update', confupdtype NOT IN ('a', 'r')
            ) ORDER BY conname) FROM pg_constraint c WHERE conrelid = t.oid AND contype = 'f'
                -- A key to a partitioned table has a copy for each partition.
                AND NOT EXISTS (SELECT FROM pg_constraint p WHERE p.oid = c.conparentid AND p.conrelid = c.conrelid)
        )
    ) ORDER BY relname)
))::text FROM tables t
