-- +goose Up
-- What holdfast inbox same and holdfast inbox different have declared, with a row for each direction.
-- Empty types stand for two whole queues, or for all types of one queue.
CREATE TABLE IF NOT EXISTS {{.Prefix}}inbox_work (
    consumer    VARBINARY(255) NOT NULL,
    -- SHA-256 of the next four columns, which are too long for an index.
    digest      VARBINARY(64) NOT NULL,
    queue       VARBINARY(1024) NOT NULL,
    type        VARBINARY(1024) NOT NULL,
    other_queue VARBINARY(1024) NOT NULL,
    other_type  VARBINARY(1024) NOT NULL,
    same        BOOLEAN NOT NULL,
    PRIMARY KEY (consumer, digest)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Quotes a word for a shell.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}quote_word(word LONGBLOB, OUT quoted LONGBLOB) SQL SECURITY INVOKER
BEGIN
    SET quoted = CONCAT('''', REPLACE(word, '''', '''"''"'''), '''');
END;

-- Compares a message's place, which is its queue and type, with those of its id's record. It answers 'same' if one of them does
-- the same work, 'different' if none does, and otherwise with the text of the error. store/sqlite/inbox_work.go explains the rule.
-- It has its definer's rights, so that the users of existing handlers need no grant on the new table.
-- Its reads lock, because a plain read would fix the transaction's snapshot.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}compare_places(
    in_consumer LONGBLOB, first_queue LONGBLOB, first_type LONGBLOB, later_places LONGBLOB, in_queue LONGBLOB, in_type LONGBLOB, OUT answer LONGBLOB
) READS SQL DATA SQL SECURITY DEFINER
BEGIN
    DECLARE places LONGBLOB DEFAULT CONCAT(HEX(COALESCE(first_queue, '')), ':', HEX(COALESCE(first_type, '')), ' ', COALESCE(CONCAT(NULLIF(later_places, ''), ' '), ''));
    DECLARE place, queue_a, queue_b, type_a, type_b, consumer_word, queue_a_word, queue_b_word, type_a_word, type_b_word, flags LONGBLOB;
    DECLARE is_same BOOLEAN;
    SET answer = 'different';
    WHILE LENGTH(places) > 0 AND answer <> 'same' DO
        SET place = SUBSTRING_INDEX(places, ' ', 1);
        SET places = SUBSTRING(places, LENGTH(place) + 2);
        -- A part that only one side knows is taken to be equal.
        SET queue_a = COALESCE(NULLIF(UNHEX(SUBSTRING_INDEX(place, ':', 1)), ''), in_queue, '');
        SET queue_b = COALESCE(NULLIF(in_queue, ''), queue_a);
        SET type_a = COALESCE(NULLIF(UNHEX(SUBSTRING_INDEX(place, ':', -1)), ''), in_type, '');
        SET type_b = COALESCE(NULLIF(in_type, ''), type_a);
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

-- These are the places after the first that have handled the id, as different work: QUEUE:TYPE in hex, with spaces between them.
-- MySQL has no ADD COLUMN IF NOT EXISTS, and this must be able to run twice.
SET @holdfast_statement = IF(
    EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = '{{.Prefix}}inbox' AND column_name = 'later_places'),
    'DO 0',
    'ALTER TABLE {{.Prefix}}inbox ADD COLUMN later_places LONGBLOB, ALGORITHM = INSTANT');

PREPARE holdfast_statement FROM @holdfast_statement;

EXECUTE holdfast_statement;

DEALLOCATE PREPARE holdfast_statement;

-- Like once. It also notes the message's place, and fails if the id has come from another one, until somebody has declared
-- whether the two do the same work. The packages for Python and Node call it by this name, which older tables lack.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}once_from_v4(in_consumer LONGBLOB, in_id LONGBLOB, in_queue LONGBLOB, in_type LONGBLOB) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    -- A value that cannot be noted must not fail the message.
    DECLARE this_queue LONGBLOB DEFAULT IF(LENGTH(in_queue) BETWEEN 1 AND 1024, in_queue, NULL);
    DECLARE this_type LONGBLOB DEFAULT IF(LENGTH(in_type) BETWEEN 1 AND 1024, in_type, NULL);
    DECLARE noted_queue LONGBLOB DEFAULT this_queue;
    DECLARE noted_type LONGBLOB DEFAULT this_type;
    DECLARE noted_later, answer LONGBLOB;
    DECLARE is_new BOOLEAN;
    CALL {{.Prefix}}check_text('consumer', in_consumer, 1, 255);
    CALL {{.Prefix}}check_text('the message id', in_id, 1, 1024);
    CALL {{.Prefix}}check_transaction(FALSE); -- or a message whose effect fails is lost
    INSERT INTO {{.Prefix}}inbox (consumer, id, at, first_queue, first_type) VALUES (in_consumer, in_id, UTC_TIMESTAMP(6), this_queue, this_type)
    ON DUPLICATE KEY UPDATE duplicates = duplicates + 1;
    SET is_new = ROW_COUNT() = 1;
    IF NOT is_new THEN
        SELECT first_queue, first_type, later_places INTO noted_queue, noted_type, noted_later
        FROM {{.Prefix}}inbox WHERE consumer = in_consumer AND id = in_id FOR UPDATE;
        SET answer = 'same';
        IF noted_queue <> this_queue OR noted_type <> this_type THEN
            CALL {{.Prefix}}compare_places(in_consumer, noted_queue, noted_type, noted_later, this_queue, this_type, answer);
        END IF;
        IF answer = 'different' THEN
            -- The record is new for this place, so its age and its count begin again. Callers may read that count as the answer.
            UPDATE {{.Prefix}}inbox SET at = UTC_TIMESTAMP(6), duplicates = 0,
                later_places = CONCAT_WS(' ', later_places, LOWER(CONCAT(HEX(COALESCE(this_queue, '')), ':', HEX(COALESCE(this_type, '')))))
            WHERE consumer = in_consumer AND id = in_id;
            SET is_new = TRUE;
        ELSEIF answer <> 'same' THEN
            SET @holdfast_error = answer; -- an error's own text has at most 128 characters
            SIGNAL SQLSTATE '45001'
                SET MESSAGE_TEXT = 'the inbox has this id from another queue or type, so the message is kept. SELECT @holdfast_error says what to run';
        END IF;
    END IF;
    SELECT is_new = 1 AS is_first, noted_queue AS first_queue, noted_type AS first_type;
END;

-- MySQL cannot replace a procedure in one statement. A call in between fails, and its message comes again.
DROP PROCEDURE IF EXISTS {{.Prefix}}once_from;

CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}once_from(in_consumer LONGBLOB, in_id LONGBLOB, in_queue LONGBLOB, in_type LONGBLOB) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    CALL {{.Prefix}}once_from_v4(in_consumer, in_id, in_queue, in_type);
END;

-- +goose Down
DROP PROCEDURE IF EXISTS {{.Prefix}}once_from_v4;

DROP PROCEDURE IF EXISTS {{.Prefix}}compare_places;

DROP PROCEDURE IF EXISTS {{.Prefix}}quote_word;

DROP TABLE IF EXISTS {{.Prefix}}inbox_work;
