-- +goose Up
-- Splits a type that begins with its Kafka topic, as topic=TOPIC;TYPE. Any other has no topic.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}cut_topic(whole LONGBLOB, OUT topic LONGBLOB, OUT rest LONGBLOB) SQL SECURITY INVOKER
BEGIN
    DECLARE topic_end INT DEFAULT IF(LEFT(whole, 6) = 'topic=', LOCATE(X'3B', whole), 0);
    SET topic = IF(topic_end > 7, SUBSTRING(whole, 7, topic_end - 7), NULL);
    SET rest = SUBSTRING(whole, topic_end + 1);
END;

-- MySQL cannot replace a procedure in one statement. A call in between fails, and its message comes again.
DROP PROCEDURE IF EXISTS {{.Prefix}}compare_places;

-- Topics count only if the types are equal without them, and then take the place of the types. The rest is as before.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}compare_places(
    in_consumer LONGBLOB, first_queue LONGBLOB, first_type LONGBLOB, later_places LONGBLOB, in_queue LONGBLOB, in_type LONGBLOB, OUT answer LONGBLOB
) READS SQL DATA SQL SECURITY DEFINER
BEGIN
    DECLARE places LONGBLOB DEFAULT CONCAT(HEX(COALESCE(first_queue, '')), ':', HEX(COALESCE(first_type, '')), ' ', COALESCE(CONCAT(NULLIF(later_places, ''), ' '), ''));
    DECLARE place, queue_a, queue_b, type_a, type_b, consumer_word, queue_a_word, queue_b_word, type_a_word, type_b_word, flags LONGBLOB;
    DECLARE topic_a, topic_b, own_type LONGBLOB;
    DECLARE is_same BOOLEAN;
    CALL {{.Prefix}}cut_topic(in_type, topic_b, own_type);
    SET answer = 'different';
    WHILE LENGTH(places) > 0 AND answer <> 'same' DO
        SET place = SUBSTRING_INDEX(places, ' ', 1);
        SET places = SUBSTRING(places, LENGTH(place) + 2);
        -- A part that only one side knows is taken to be equal.
        SET queue_a = COALESCE(NULLIF(UNHEX(SUBSTRING_INDEX(place, ':', 1)), ''), in_queue, '');
        SET queue_b = COALESCE(NULLIF(in_queue, ''), queue_a);
        CALL {{.Prefix}}cut_topic(UNHEX(SUBSTRING_INDEX(place, ':', -1)), topic_a, type_a);
        SET type_a = COALESCE(NULLIF(type_a, ''), own_type, '');
        SET type_b = COALESCE(NULLIF(own_type, ''), type_a);
        IF type_a = type_b AND topic_a <> topic_b THEN
            SET type_a = topic_a;
            SET type_b = topic_b;
        END IF;
        SET is_same = IF(queue_a = queue_b AND type_a = type_b, TRUE, NULL);
        IF is_same IS NULL THEN
            SET is_same = (SELECT w.same FROM {{.Prefix}}inbox_work w
                WHERE w.consumer = in_consumer AND w.queue = queue_a AND w.other_queue = queue_b AND w.type = type_a AND w.other_type = type_b LOCK IN SHARE MODE);
        END IF;
        IF is_same IS NULL THEN
            SET is_same = (SELECT w.same FROM {{.Prefix}}inbox_work w
                WHERE w.consumer = in_consumer AND w.queue = queue_a AND w.other_queue = queue_b AND w.type = '' LOCK IN SHARE MODE);
            IF is_same AND queue_a <> queue_b AND type_a <> type_b THEN
                SET is_same = (SELECT w.same FROM {{.Prefix}}inbox_work w
                    WHERE w.consumer = in_consumer AND w.queue IN (queue_a, queue_b) AND w.other_queue = w.queue
                        AND (w.type = '' OR w.type = type_a AND w.other_type = type_b)
                    ORDER BY w.type = '', w.same LIMIT 1 LOCK IN SHARE MODE);
            END IF;
        END IF;
        IF is_same THEN
            SET answer = 'same';
        ELSEIF is_same IS NULL AND answer = 'different' THEN
            CALL {{.Prefix}}quote_word(in_consumer, consumer_word);
            CALL {{.Prefix}}quote_word(queue_a, queue_a_word);
            CALL {{.Prefix}}quote_word(queue_b, queue_b_word);
            CALL {{.Prefix}}quote_word(type_a, type_a_word);
            CALL {{.Prefix}}quote_word(type_b, type_b_word);
            SET flags = CONCAT(IF('{{.Prefix}}' = 'holdfast_', '', ' --prefix {{.Prefix}}'), ' --consumer ', consumer_word,
                IF(queue_a <> '', CONCAT(' --queue ', queue_a_word), ''), IF(queue_a <> queue_b, CONCAT(' --queue ', queue_b_word), ''),
                IF(type_a <> type_b, CONCAT(' --type ', type_a_word, ' --type ', type_b_word), ''));
            SET answer = CONCAT('the inbox has this id from another queue or type, so the message is kept. Inbox ', consumer_word,
                ' has it from queue ', queue_a_word, ', type ', type_a_word, ', and now from queue ', queue_b_word, ', type ', type_b_word,
                '. For the same work, as after a rename, run `holdfast inbox same', flags, '`. For different work, run `holdfast inbox different', flags, '`. ',
                IF(queue_a = queue_b AND queue_a <> '', 'To answer for all types of the queue, give --all-types in place of each --type. ', ''),
                'Held messages then go on by themselves, and parked ones need a replay');
        END IF;
    END WHILE;
END;

-- Sets the savepoint around the function of inbox.Once, or rolls back to it. MySQL cannot prepare these two statements, and
-- the outbox may use the procedure savepoint within that function.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}inbox_savepoint(roll_back BOOLEAN) SQL SECURITY INVOKER
BEGIN
    IF roll_back THEN
        ROLLBACK TO SAVEPOINT holdfast_once;
    ELSE
        SAVEPOINT holdfast_once;
    END IF;
END;

-- +goose Down
-- The migration that has created compare_places removes it.
DROP PROCEDURE IF EXISTS {{.Prefix}}inbox_savepoint;

DROP PROCEDURE IF EXISTS {{.Prefix}}cut_topic;
