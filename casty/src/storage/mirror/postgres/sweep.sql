DO $casty$
DECLARE
    places tid[];
    place tid;
BEGIN
    -- Each attempt is a subtransaction, so rows are tried alone only near a refused one.
    FOR places IN
        SELECT array_agg(ctid) FROM (SELECT ctid, row_number() OVER () / 100 AS chunk FROM {table} WHERE {is_old}) AS outdated
        GROUP BY chunk
    LOOP
        BEGIN
            -- Partitions share their places, so the condition is repeated. IS TRUE keeps the planner from its index.
            DELETE FROM {table} WHERE ctid = ANY (places) AND ({is_old}) IS TRUE;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            FOREACH place IN ARRAY places LOOP
                BEGIN
                    DELETE FROM {table} WHERE ctid = place AND ({is_old}) IS TRUE;
                EXCEPTION WHEN OTHERS OR assert_failure THEN
                    IF SQLSTATE ~ '^({outages})' THEN
                        RAISE;
                    END IF;
                END;
            END LOOP;
        END;
    END LOOP;
END
$casty$
