SELECT coalesce(wanted.name, present.name) AS name, CASE
    WHEN present.oid IS NULL THEN 'missing'
    -- The program no longer mirrors its type or its map.
    WHEN wanted.name IS NULL THEN 'wrong'
    WHEN NOT present.tables @> wanted.tables THEN 'stray'
    WHEN NOT starts_with(present.comment, {mark}) THEN 'lacking'
    WHEN present.comment <> wanted.comment OR NOT present.stamps <@ wanted.stamps THEN 'wrong'
    -- A view of release 0.1.3 has no stamps.
    WHEN EXISTS (
        SELECT FROM pg_attribute WHERE attrelid = present.oid AND attnum > 0
            AND atttypid IS DISTINCT FROM wanted.types[array_position(wanted.names, attname::text)]::oid
    ) THEN 'wrong'
    WHEN present.stamps @> wanted.stamps THEN 'current'
    ELSE 'lacking'
END AS state
FROM wanted FULL JOIN (
    SELECT oid, relname::text AS name, comment,
        ARRAY(
            SELECT source.relname::text FROM pg_rewrite
            JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = pg_rewrite.oid
            JOIN pg_class AS source ON source.oid = refobjid AND source.relnamespace = pg_class.relnamespace
            WHERE ev_class = pg_class.oid
        ) AS tables,
        CASE WHEN relkind = 'v' THEN
            coalesce(string_to_array(substring(pg_get_viewdef(oid) FROM '''casty: ([0-9a-z ]*)'''), ' '), ARRAY[]::text[])
        END AS stamps
    FROM pg_class, coalesce(obj_description(oid, 'pg_class'), '') AS comment
    WHERE relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = {schema_name})
        AND (relname::text IN (SELECT name FROM wanted) OR relkind = 'v' AND starts_with(comment, {mark}))
) AS present ON present.name = wanted.name
