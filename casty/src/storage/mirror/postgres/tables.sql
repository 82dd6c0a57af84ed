DO $casty$
DECLARE
    present text[];
BEGIN
    PERFORM pg_advisory_xact_lock({lock});
    -- IF NOT EXISTS would need the right to create an object even if it exists.
    IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = {schema_name}) THEN
        CREATE SCHEMA {schema};
    END IF;
    present := ARRAY(SELECT tablename::text FROM pg_tables WHERE schemaname = {schema_name});
    IF 'casty_cluster' <> ALL (present) THEN
        CREATE TABLE {schema}.casty_cluster (
            name text NOT NULL,
            is_single boolean PRIMARY KEY DEFAULT true CHECK (is_single)
        );
    END IF;
    IF 'casty_positions' <> ALL (present) THEN
        -- The new versions of a row should fit into its page.
        CREATE TABLE {schema}.casty_positions (
            part integer PRIMARY KEY,
            position text NOT NULL,
            -- The copy that all rows of the part have, from its sweep until the next copy begins.
            swept bigint
        ) WITH (fillfactor = 30);
    END IF;
    IF 'casty_entities' <> ALL (present) THEN
        CREATE TABLE {schema}.casty_entities (
            entity_type text COLLATE "C",
            id text,
            version bigint NOT NULL,
            fields jsonb NOT NULL,
            maps jsonb NOT NULL,
            part integer NOT NULL,
            copy bigint NOT NULL,
            casty_times jsonb,
            casty_times_copy bigint,
            PRIMARY KEY (entity_type, id)
        ) WITH (fillfactor = 85);
        CREATE INDEX ON {schema}.casty_entities (part, copy);
        -- Without positions, the cluster copies all rows again.
        DELETE FROM {schema}.casty_positions;
    END IF;
    IF 'casty_entries' <> ALL (present) THEN
        CREATE TABLE {schema}.casty_entries (
            entity_type text COLLATE "C",
            id text,
            map bigint,
            key text COLLATE "C",
            value jsonb NOT NULL,
            part integer NOT NULL,
            copy bigint NOT NULL,
            casty_times jsonb,
            casty_times_copy bigint,
            PRIMARY KEY (entity_type, id, map, key)
        );
        CREATE INDEX ON {schema}.casty_entries (part, copy);
        DELETE FROM {schema}.casty_positions;
    END IF;
END
$casty$;
