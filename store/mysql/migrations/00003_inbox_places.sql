-- +goose Up
-- Like once. It also notes the queue and the type, and answers with those of the record, so that the caller can compare them.
-- It comes first, because programs call it as soon as they see the columns.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}once_from(in_consumer LONGBLOB, in_id LONGBLOB, in_queue LONGBLOB, in_type LONGBLOB) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    DECLARE is_new BOOLEAN;
    DECLARE noted_queue, noted_type LONGBLOB;
    CALL {{.Prefix}}check_text('consumer', in_consumer, 1, 255);
    CALL {{.Prefix}}check_text('the message id', in_id, 1, 1024);
    CALL {{.Prefix}}check_transaction(FALSE); -- or a message whose effect fails is lost
    -- A value that cannot be noted must not fail the message.
    SET noted_queue = IF(LENGTH(in_queue) BETWEEN 1 AND 1024, in_queue, NULL);
    SET noted_type = IF(LENGTH(in_type) BETWEEN 1 AND 1024, in_type, NULL);
    INSERT INTO {{.Prefix}}inbox (consumer, id, at, first_queue, first_type) VALUES (in_consumer, in_id, UTC_TIMESTAMP(6), noted_queue, noted_type)
    ON DUPLICATE KEY UPDATE duplicates = duplicates + 1;
    SET is_new = ROW_COUNT() = 1;
    IF NOT is_new THEN
        SELECT first_queue, first_type INTO noted_queue, noted_type FROM {{.Prefix}}inbox WHERE consumer = in_consumer AND id = in_id FOR UPDATE;
    END IF;
    SELECT is_new = 1 AS is_first, noted_queue AS first_queue, noted_type AS first_type;
END;

-- The queue and the type of the message that has made the record. They are null if its consumer did not say.
-- MySQL has no ADD COLUMN IF NOT EXISTS, and this must be able to run twice.
SET @holdfast_statement = IF(
    EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = '{{.Prefix}}inbox' AND column_name = 'first_queue'),
    'DO 0',
    'ALTER TABLE {{.Prefix}}inbox ADD COLUMN first_queue VARBINARY(1024), ADD COLUMN first_type VARBINARY(1024), ALGORITHM = INSTANT');

PREPARE holdfast_statement FROM @holdfast_statement;

EXECUTE holdfast_statement;

DEALLOCATE PREPARE holdfast_statement;

-- +goose Down
DROP PROCEDURE IF EXISTS {{.Prefix}}once_from;
