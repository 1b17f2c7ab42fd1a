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

-- A place is a queue and a type. These are the places after the first that have handled the id, as different work:
-- QUEUE:TYPE in hex, with spaces between them.
ALTER TABLE {{.Inbox}} ADD COLUMN later_places text;

-- What holdfast inbox same and holdfast inbox different have declared, with a row for each direction.
-- Empty types stand for two whole queues, or for all types of one queue.
CREATE TABLE {{.Work}} (
    consumer    text NOT NULL,
    -- SHA-256 of the next four columns, which are too long for an index.
    digest      text NOT NULL,
    queue       text NOT NULL,
    type        text NOT NULL,
    other_queue text NOT NULL,
    other_type  text NOT NULL,
    same        boolean NOT NULL,
    PRIMARY KEY (consumer, digest)
);

-- Compares a message's place with those of its id's record. It answers 'same' if one of them does the same work,
-- 'different' if none does, and otherwise with the text of the error. store/sqlite/inbox_work.go explains the rule.
-- +goose StatementBegin
CREATE FUNCTION {{.Schema}}.{{.Prefix}}compare_places(in_consumer text, first_queue text, first_type text, later_places text, in_queue text, in_type text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    place record;
    queue_a text;
    queue_b text;
    type_a text;
    type_b text;
    is_same boolean;
    answer text := 'different';
    words text[];
    flags text;
BEGIN
    FOR place IN
        SELECT coalesce(first_queue, '') AS queue, coalesce(first_type, '') AS type
        UNION ALL
        SELECT convert_from(decode(split_part(p, ':', 1), 'hex'), 'UTF8'), convert_from(decode(split_part(p, ':', 2), 'hex'), 'UTF8')
        FROM unnest(string_to_array(later_places, ' ')) AS p
    LOOP
        -- A part that only one side knows is taken to be equal.
        queue_a := coalesce(nullif(place.queue, ''), in_queue, '');
        queue_b := coalesce(nullif(in_queue, ''), queue_a);
        type_a := coalesce(nullif(place.type, ''), in_type, '');
        type_b := coalesce(nullif(in_type, ''), type_a);
        IF queue_a = queue_b AND type_a = type_b THEN
            RETURN 'same';
        END IF;
        SELECT w.same INTO is_same FROM {{.Work}} w
        WHERE (w.consumer, w.queue, w.other_queue, w.type, w.other_type) = (in_consumer, queue_a, queue_b, type_a, type_b);
        IF is_same IS NULL THEN
            SELECT w.same INTO is_same FROM {{.Work}} w WHERE (w.consumer, w.queue, w.other_queue, w.type) = (in_consumer, queue_a, queue_b, '');
            IF is_same AND queue_a <> queue_b AND type_a <> type_b THEN
                SELECT w.same INTO is_same FROM {{.Work}} w
                WHERE w.consumer = in_consumer AND w.queue IN (queue_a, queue_b) AND w.other_queue = w.queue
                    AND (w.type, w.other_type) IN ((type_a, type_b), ('', ''))
                ORDER BY w.type = '', w.same LIMIT 1;
            END IF;
        END IF;
        IF is_same THEN
            RETURN 'same';
        END IF;
        CONTINUE WHEN NOT is_same OR answer <> 'different';
        SELECT array_agg($q$'$q$ || replace(word, $q$'$q$, $q$'"'"'$q$) || $q$'$q$ ORDER BY n) INTO words
        FROM unnest(ARRAY[in_consumer, queue_a, type_a, queue_b, type_b]) WITH ORDINALITY AS given (word, n);
        flags := concat(
            nullif(' --schema {{.Schema}}', ' --schema holdfast'), nullif(' --prefix {{.Prefix}}', ' --prefix '), ' --consumer ', words[1],
            CASE WHEN queue_a <> '' THEN ' --queue ' || words[2] END, CASE WHEN queue_a <> queue_b THEN ' --queue ' || words[4] END,
            CASE WHEN type_a <> type_b THEN ' --type ' || words[3] || ' --type ' || words[5] END);
        answer := format('the inbox has this id from another queue or type, so the message is kept. '
            'Inbox %s has it from queue %s, type %s, and now from queue %s, type %s. ', VARIADIC words)
            || format('For the same work, as after a rename, run `holdfast inbox same%s`. For different work, run `holdfast inbox different%1$s`. ', flags)
            || CASE WHEN queue_a = queue_b AND queue_a <> '' THEN 'To answer for all types of the queue, give --all-types in place of each --type. ' ELSE '' END
            || 'Held messages then go on by themselves, and parked ones need a replay';
    END LOOP;
    RETURN answer;
END
$$;
-- +goose StatementEnd

-- Like once with two arguments. It also notes the message's place, and fails if the id has come from another one,
-- until somebody has declared whether the two do the same work.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id text, queue text, type text) RETURNS boolean LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    -- A value that cannot be noted must not fail the message.
    this_queue text := CASE WHEN octet_length($3) BETWEEN 1 AND 1024 THEN $3 END;
    this_type text := CASE WHEN octet_length($4) BETWEEN 1 AND 1024 THEN $4 END;
    noted record;
    answer text;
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
    RETURNING i.duplicates, i.first_queue, i.first_type, i.later_places INTO noted;
    IF (noted.first_queue <> this_queue OR noted.first_type <> this_type) IS NOT TRUE THEN
        RETURN noted.duplicates = 0;
    END IF;
    answer := {{.Schema}}.{{.Prefix}}compare_places($1, noted.first_queue, noted.first_type, noted.later_places, this_queue, this_type);
    IF answer = 'same' THEN
        RETURN false;
    ELSIF answer <> 'different' THEN
        RAISE EXCEPTION '%', answer USING ERRCODE = '45001';
    END IF;
    -- The record is new for this place, so its age and its count begin again.
    UPDATE {{.Inbox}} AS i SET at = clock_timestamp(), duplicates = 0, later_places = concat_ws(' ', i.later_places,
        encode(convert_to(coalesce(this_queue, ''), 'UTF8'), 'hex') || ':' || encode(convert_to(coalesce(this_type, ''), 'UTF8'), 'hex'))
    WHERE i.consumer = $1 AND i.id = $2;
    RETURN true;
END
$$;
-- +goose StatementEnd

-- The packages for Python and Node call these, which older tables lack. With four arguments they would get the older
-- function there, which skips the message.
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id text, queue text, type text, tables_version integer) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2, $3, $4)';
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id bigint, queue text, type text, tables_version integer) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2::text, $3, $4)';
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id uuid, queue text, type text, tables_version integer) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2::text, $3, $4)';

-- The roles of existing handlers need no new grant. The functions run with their caller's rights, and the table has only names.
GRANT SELECT ON {{.Work}} TO PUBLIC;
GRANT EXECUTE ON FUNCTION {{.Schema}}.{{.Prefix}}compare_places(text, text, text, text, text, text), {{.Schema}}.{{.Prefix}}once(text, text, text, text, integer),
    {{.Schema}}.{{.Prefix}}once(text, bigint, text, text, integer), {{.Schema}}.{{.Prefix}}once(text, uuid, text, text, integer) TO PUBLIC;

-- The trigger check_once notices a missing BEGIN only when a record is inserted.
-- +goose StatementBegin
CREATE CONSTRAINT TRIGGER {{.Prefix}}check_once_later AFTER UPDATE OF later_places ON {{.Inbox}} INITIALLY DEFERRED FOR EACH ROW
WHEN (current_query() ~* '^\s*select\s+[\w."]*once"?\s*\(([^();'']|''[^'']*'')*\)(\s+(as\s+)?[\w"]+)?[\s;]*$')
EXECUTE FUNCTION {{.Schema}}.{{.Prefix}}check_once();
-- +goose StatementEnd

-- +goose Down
-- The migration before this one removes once with four arguments.
DROP TRIGGER IF EXISTS {{.Prefix}}check_once_later ON {{.Inbox}};
DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}once(text, text, text, text, integer), {{.Schema}}.{{.Prefix}}once(text, bigint, text, text, integer), {{.Schema}}.{{.Prefix}}once(text, uuid, text, text, integer);
DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}compare_places(text, text, text, text, text, text);
DROP TABLE IF EXISTS {{.Work}};
ALTER TABLE IF EXISTS {{.Inbox}} DROP COLUMN IF EXISTS later_places;
