-- +goose Up
-- A type may begin with its Kafka topic, as topic=TOPIC;TYPE. Topics count only if the types are equal without them, and then
-- take the place of the types. The rest of compare_places is as before.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION {{.Schema}}.{{.Prefix}}compare_places(in_consumer text, first_queue text, first_type text, later_places text, in_queue text, in_type text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    place record;
    queue_a text;
    queue_b text;
    type_a text;
    type_b text;
    topic_a text;
    topic_b text := substring(in_type FROM '^topic=([^;]+);');
    own_type text := regexp_replace(in_type, '^topic=[^;]*;', '');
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
        type_a := coalesce(nullif(regexp_replace(place.type, '^topic=[^;]*;', ''), ''), own_type, '');
        type_b := coalesce(nullif(own_type, ''), type_a);
        topic_a := substring(place.type FROM '^topic=([^;]+);');
        IF type_a = type_b AND topic_a <> topic_b THEN
            type_a := topic_a;
            type_b := topic_b;
        END IF;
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

-- +goose Down
-- The migration that has created compare_places removes it.
