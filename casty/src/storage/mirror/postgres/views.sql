DO $casty$
DECLARE
    -- Whether existing views and tables are changed.
    replaces CONSTANT boolean := {replaces};
    -- The name, the type and the body of each function that reads a time.
    functions CONSTANT text[] := ARRAY[{functions}]::text[];
    deadline CONSTANT timestamptz := clock_timestamp() + interval '5 min';
    home oid;
    planned record;
    existing record;
    target text;
    definition text;
    rights text[];
    command text;
    has_waited boolean := false;
    -- The tables of release 0.1.3 that get the columns for times.
    widened text[];
BEGIN
    PERFORM pg_advisory_xact_lock({lock});
    SELECT oid INTO home FROM pg_namespace WHERE nspname = {schema_name};
    FOR number IN 1..coalesce(array_length(functions, 1), 0) LOOP
        target := format('%I.%I(jsonb)', {schema_name}, functions[number][1]);
        CONTINUE WHEN to_regprocedure(target) IS NOT NULL;
        -- The usual cost would make the planner compile queries that rarely call the function.
        EXECUTE format('CREATE FUNCTION %s RETURNS %s LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE COST 1 AS %L', target,
            functions[number][2], format('BEGIN RETURN %s; END', functions[number][3]));
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO PUBLIC', target);
    END LOOP;

    widened := ARRAY(
        SELECT oid::regclass::text FROM pg_class
        WHERE replaces AND cardinality(functions) > 0 AND relnamespace = home AND relname IN ('casty_entities', 'casty_entries')
            AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = pg_class.oid AND attname = 'casty_times')
    );
    IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid::regclass::text = ANY (widened) AND NOT tgisinternal)
        OR cardinality(widened) > 0 AND EXISTS (SELECT FROM pg_publication_tables WHERE schemaname = {schema_name})
    THEN
        RAISE NOTICE 'queries by time stay slow, because new columns could break your triggers or subscribers; when these are ready, '
            'run `ALTER TABLE NAME ADD casty_times jsonb, ADD casty_times_copy bigint` for %, and repeat this command', array_to_string(widened, ' and ');
        widened := ARRAY[]::text[];
    END IF;

    LOOP
        BEGIN
            -- An automatic vacuum gives way only after a second. This lock holds up neither readers nor writers.
            SET LOCAL lock_timeout = '5s';
            FOREACH target IN ARRAY widened LOOP
                EXECUTE format('LOCK %s IN SHARE UPDATE EXCLUSIVE MODE', target);
            END LOOP;

            -- New queries wait behind a statement that waits for a long one. So each attempt soon gives up all its locks.
            SET LOCAL lock_timeout = '100ms';
            FOREACH target IN ARRAY widened LOOP
                EXECUTE format('ALTER TABLE %s ADD casty_times jsonb, ADD casty_times_copy bigint', target);
            END LOOP;

            FOR planned IN
                WITH {wanted}, states AS (
{states}
                )
                SELECT * FROM states LEFT JOIN wanted USING (name)
                WHERE state = 'missing' OR replaces AND state <> 'current' ORDER BY name
            LOOP
                target := format('%I.%I', {schema_name}, planned.name);
                IF planned.source IS NULL THEN
                    -- The program no longer mirrors its type or its map.
                    EXECUTE 'DROP VIEW ' || target;
                    CONTINUE;
                END IF;

                SELECT oid, relkind, relowner, coalesce(relacl, acldefault('r', relowner)) AS acl, reloptions,
                    coalesce(obj_description(oid, 'pg_class'), '') AS comment
                INTO existing FROM pg_class WHERE relnamespace = home AND relname = planned.name;
                rights := NULL;
                IF existing.oid IS NULL THEN
                    NULL;
                ELSIF existing.relkind <> 'v' OR NOT starts_with(existing.comment, {mark}) THEN
                    RAISE 'cannot replace %: it lacks the comment of casty; rename or drop it', target;
                ELSIF existing.comment <> planned.comment THEN
                    -- The name has passed to another type or map.
                    EXECUTE 'DROP VIEW ' || target;
                ELSIF EXISTS (
                    SELECT FROM pg_attribute WHERE attrelid = existing.oid AND attnum > 0
                        AND atttypid IS DISTINCT FROM planned.types[array_position(planned.names, attname::text)]::oid
                ) THEN
                    -- PostgreSQL cannot remove or change a column of a view. The drop fails if another view depends on this one.
                    rights := ARRAY(
                        SELECT format('GRANT %s %s ON %s TO %s %s', privilege_type, of_column, target,
                            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                            CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
                        FROM (
                            SELECT '', existing.acl
                            UNION ALL
                            SELECT format('(%I)', attname), attacl FROM pg_attribute
                            WHERE attrelid = existing.oid AND attname::text = ANY (planned.names)
                        ) AS granted (of_column, acl), aclexplode(nullif(acl, ARRAY[]::aclitem[]))
                    );
                    EXECUTE 'DROP VIEW ' || target;
                END IF;

                -- The columns of a view that stays keep their places, and new ones follow them.
                SELECT string_agg(format('%s AS %I', expression, name), ', ' ORDER BY attnum, place) INTO definition
                FROM unnest(planned.names, planned.expressions) WITH ORDINALITY AS listed (name, expression, place)
                LEFT JOIN pg_attribute ON attrelid = existing.oid AND attname = name;
                EXECUTE format('CREATE OR REPLACE VIEW %s %s AS SELECT %s FROM %s', target,
                    'WITH (' || array_to_string(existing.reloptions, ', ') || ')', definition, planned.source);
                EXECUTE format('COMMENT ON VIEW %s IS %L', target, planned.comment);

                IF rights IS NOT NULL THEN
                    EXECUTE format('ALTER VIEW %s OWNER TO %s', target, existing.relowner::regrole);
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
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF NOT replaces THEN
                RAISE;
            ELSIF clock_timestamp() > deadline THEN
                RAISE 'cannot change the views: other queries have used them for five minutes; end these, and try again';
            ELSIF NOT has_waited THEN
                RAISE NOTICE 'waiting for the queries that use the mirror; new ones are not held up';
            END IF;
            has_waited := true;
            PERFORM pg_sleep(1);
        END;
    END LOOP;

    IF cardinality(widened) > 0 THEN
        RAISE NOTICE 'to make queries by time fast for the present rows too, run `casty mirror copy %` once all nodes are upgraded', {schema_name};
    END IF;
END
$casty$;
