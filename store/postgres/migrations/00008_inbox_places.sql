-- +goose Up
-- While this waits for the open transactions of handlers, all other handlers wait behind it. So it lets them pass now and then.
-- It gives up soon, because programs also migrate at each start, and a hung handler's transaction may stay open for long.
-- +goose StatementBegin
DO $lock$
DECLARE
    callers_timeout text := current_setting('lock_timeout');
BEGIN
    FOR attempt IN 0 .. 2 LOOP
        BEGIN
            PERFORM set_config('lock_timeout', (1 << attempt) || 's', true);
            LOCK TABLE {{.Inbox}};
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF attempt = 2 THEN
                RAISE EXCEPTION 'an open transaction uses the inbox' USING ERRCODE = 'lock_not_available';
            END IF;
            PERFORM pg_sleep(2);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', callers_timeout, true);
END
$lock$;
-- +goose StatementEnd

-- The queue and the type of the message that has made the record. They are null if its consumer did not say.
ALTER TABLE {{.Inbox}} ADD COLUMN first_queue text, ADD COLUMN first_type text;

-- Like once with two arguments. It also notes the queue and the type, and warns if those of a duplicate differ.
-- +goose StatementBegin
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id text, queue text, type text) RETURNS boolean LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    -- A value that cannot be noted must not fail the message.
    this_queue text := CASE WHEN octet_length($3) BETWEEN 1 AND 1024 THEN $3 END;
    this_type text := CASE WHEN octet_length($4) BETWEEN 1 AND 1024 THEN $4 END;
    noted record;
    pair text;
    warned text;
    places text;
BEGIN
    IF coalesce(octet_length($1), 0) NOT BETWEEN 1 AND 255 THEN
        RAISE EXCEPTION 'consumer must have 1 to 255 bytes' USING ERRCODE = 'check_violation';
    END IF;
    -- All messages without an id would count as one.
    IF coalesce(octet_length($2), 0) NOT BETWEEN 1 AND 1024 THEN
        RAISE EXCEPTION 'the message id must have 1 to 1024 bytes' USING ERRCODE = 'check_violation',
            HINT = 'Let the producer set a message id, or take one from the body.';
    END IF;
    -- The two times are equal without BEGIN, but only in the simple query protocol. A quoted argument may have any character.
    IF statement_timestamp() = transaction_timestamp()
        AND current_query() ~* '^\s*select\s+[\w."]*once"?\s*\(([^();'']|''[^'']*'')*\)(\s+(as\s+)?[\w"]+)?[\s;]*$' THEN
        RAISE EXCEPTION 'once needs a transaction: otherwise a message whose effect fails is lost' USING ERRCODE = 'no_active_sql_transaction',
            HINT = 'Call it after BEGIN, and commit it together with the effect.';
    END IF;
    INSERT INTO {{.Inbox}} AS i (consumer, id, first_queue, first_type) VALUES ($1, $2, this_queue, this_type)
    ON CONFLICT (consumer, id) DO UPDATE SET duplicates = i.duplicates + 1
    RETURNING i.duplicates, i.first_queue, i.first_type INTO noted;
    IF noted.first_queue <> this_queue THEN
        pair := format('%L queues %L %L', $1, least(noted.first_queue, this_queue), greatest(noted.first_queue, this_queue));
    ELSIF noted.first_type <> this_type THEN
        pair := format('%L types %L %L', $1, least(noted.first_type, this_type), greatest(noted.first_type, this_type));
    ELSE
        RETURN noted.duplicates = 0;
    END IF;
    -- A session warns once of each pair. Producers choose the types, so the list has a limit.
    pair := '[' || hashtext(pair) || ']';
    warned := coalesce(current_setting('holdfast.warned_pairs', true), '');
    IF strpos(warned, pair) = 0 AND length(warned) < 1200 THEN
        PERFORM set_config('holdfast.warned_pairs', warned || pair, false);
        -- The places are sorted, because the order of arrival does not say which handler to change.
        SELECT string_agg(place, '; ' ORDER BY place COLLATE "C") INTO places
        FROM (VALUES (noted.first_queue, noted.first_type), (this_queue, this_type)) AS v (its_queue, its_type),
            format('queue %s, type %s', to_json(coalesce(its_queue, '')), to_json(coalesce(its_type, ''))) AS place;
        RAISE WARNING 'holdfast: one id has come from two places, and the inbox % handles it only once. In alphabetical order: %', to_json($1), places
            USING HINT = 'If you have renamed a queue or a type, or if both are one event, keep the name and the ids that you give the inbox: '
                'new ones forget the old records, so messages could take effect twice. Otherwise work is being lost. '
                'Change only the handler that you added last, whichever of the two that is. '
                'Once its queue is empty and nothing of it is parked, give it its own inbox name, or put the type into its id.';
    END IF;
    RETURN noted.duplicates = 0;
END
$$;
-- +goose StatementEnd

CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id bigint, queue text, type text) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2::text, $3, $4)';
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id uuid, queue text, type text) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2::text, $3, $4)';

-- The trigger check_once notices a missing BEGIN in the extended query protocol, unless a quoted argument has a parenthesis
-- or a semicolon. A type may have those.
-- +goose StatementBegin
CREATE CONSTRAINT TRIGGER {{.Prefix}}check_once_quoted AFTER INSERT ON {{.Inbox}} INITIALLY DEFERRED FOR EACH ROW
WHEN (coalesce(NEW.first_queue, NEW.first_type) IS NOT NULL AND strpos(current_query(), '''') > 0
    AND current_query() ~* '^\s*select\s+[\w."]*once"?\s*\(([^();'']|''[^'']*'')*\)(\s+(as\s+)?[\w"]+)?[\s;]*$')
EXECUTE FUNCTION {{.Schema}}.{{.Prefix}}check_once();
-- +goose StatementEnd

-- +goose Down
DROP TRIGGER IF EXISTS {{.Prefix}}check_once_quoted ON {{.Inbox}};
DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}once(text, text, text, text), {{.Schema}}.{{.Prefix}}once(text, bigint, text, text), {{.Schema}}.{{.Prefix}}once(text, uuid, text, text);
ALTER TABLE IF EXISTS {{.Inbox}} DROP COLUMN IF EXISTS first_queue, DROP COLUMN IF EXISTS first_type;
