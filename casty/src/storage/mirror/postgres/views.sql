DO $casty$
DECLARE
    -- Whether existing views are changed.
    replaces CONSTANT boolean := {replaces};
    home oid;
    wanted record;
    present record;
    target text;
    targets regclass[] := ARRAY[]::regclass[];
    definition text;
    rights text[];
    command text;
BEGIN
    PERFORM pg_advisory_xact_lock({lock});
    SELECT oid INTO home FROM pg_namespace WHERE nspname = {schema_name};
    FOR wanted IN SELECT * FROM (VALUES
{views}
    ) AS listed (name, comment, names, types, expressions, source) LOOP
        target := format('%I.%I', {schema_name}, wanted.name);
        SELECT oid, relkind, relowner, coalesce(relacl, acldefault('r', relowner)) AS acl, reloptions,
            coalesce(obj_description(oid, 'pg_class'), '') AS comment
        INTO present FROM pg_class WHERE relnamespace = home AND relname = wanted.name;
        rights := NULL;
        IF present.oid IS NULL THEN
            NULL;
        ELSIF NOT replaces THEN
            CONTINUE;
        ELSIF present.relkind <> 'v' OR NOT starts_with(present.comment, {mark}) THEN
            RAISE 'cannot replace %: it lacks the comment of casty; rename or drop it', target;
        ELSIF present.comment <> wanted.comment THEN
            -- The name has passed to another type or map.
            EXECUTE 'DROP VIEW ' || target;
        ELSIF EXISTS (
            SELECT FROM pg_attribute WHERE attrelid = present.oid AND attnum > 0
                AND atttypid IS DISTINCT FROM wanted.types[array_position(wanted.names, attname::text)]::oid
        ) THEN
            -- PostgreSQL cannot remove or change a column of a view. The drop fails if another view depends on this one.
            rights := ARRAY(
                SELECT format('GRANT %s %s ON %s TO %s %s', privilege_type, of_column, target,
                    CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                    CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
                FROM (
                    SELECT '', present.acl
                    UNION ALL
                    SELECT format('(%I)', attname), attacl FROM pg_attribute
                    WHERE attrelid = present.oid AND attname::text = ANY (wanted.names)
                ) AS granted (of_column, acl), aclexplode(nullif(acl, ARRAY[]::aclitem[]))
            );
            EXECUTE 'DROP VIEW ' || target;
        END IF;

        -- The columns of a view that stays keep their places, and new ones follow them.
        SELECT string_agg(format('%s AS %I', expression, name), ', ' ORDER BY attnum, place) INTO definition
        FROM unnest(wanted.names, wanted.expressions) WITH ORDINALITY AS listed (name, expression, place)
        LEFT JOIN pg_attribute ON attrelid = present.oid AND attname = name;
        EXECUTE format('CREATE OR REPLACE VIEW %s %s AS SELECT %s FROM %s', target,
            'WITH (' || array_to_string(present.reloptions, ', ') || ')', definition, wanted.source);
        EXECUTE format('COMMENT ON VIEW %s IS %L', target, wanted.comment);
        targets := targets || target::regclass;

        IF rights IS NOT NULL THEN
            EXECUTE format('ALTER VIEW %s OWNER TO %s', target, present.relowner::regrole);
            -- Default privileges may have given the new view a grant that the old one lacked.
            FOREACH command IN ARRAY ARRAY(
                SELECT DISTINCT format('REVOKE ALL ON %s FROM %s', target,
                    CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
                FROM pg_class, aclexplode(relacl) WHERE oid = target::regclass
            ) || rights LOOP
                EXECUTE command;
            END LOOP;
        END IF;
    END LOOP;

    -- These are the views of types and maps that the program no longer mirrors.
    FOR target IN
        SELECT oid::regclass::text FROM pg_class
        WHERE replaces AND relnamespace = home AND relkind = 'v' AND oid::regclass <> ALL (targets)
            AND starts_with(obj_description(oid, 'pg_class'), {mark})
    LOOP
        EXECUTE 'DROP VIEW ' || target;
    END LOOP;
END
$casty$;
