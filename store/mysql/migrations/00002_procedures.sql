-- +goose Up
-- Fails outside a transaction. After a deadlock MySQL has ended the transaction, and later statements commit by themselves.
-- With autocommit off they begin a new one instead, which looks like the old one. need_autocommit refuses such a session.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}check_transaction(need_autocommit BOOLEAN) SQL SECURITY INVOKER
BEGIN
    DECLARE EXIT HANDLER FOR 1305 SIGNAL SQLSTATE '25000' SET MYSQL_ERRNO = 1305,
        MESSAGE_TEXT = 'holdfast needs a transaction: none has begun, or MySQL has ended it, as after a deadlock. Roll back and run it again';
    IF need_autocommit AND NOT @@autocommit THEN
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'autocommit is off, which hides the end of a transaction: add autocommit=1 to the DSN';
    END IF;
    SAVEPOINT holdfast_check_transaction;
    RELEASE SAVEPOINT holdfast_check_transaction;
END;

-- For clients that prepare every statement: MySQL cannot prepare these two.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}savepoint(roll_back BOOLEAN) SQL SECURITY INVOKER
BEGIN
    IF roll_back THEN
        ROLLBACK TO SAVEPOINT holdfast_statements;
    ELSE
        SAVEPOINT holdfast_statements;
    END IF;
END;

-- Without strict mode, MySQL would cut a long value, and two keys could become one.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}check_text(what VARCHAR(32) CHARACTER SET ascii, given LONGBLOB, shortest INT, longest INT) SQL SECURITY INVOKER
BEGIN
    DECLARE problem VARCHAR(128) CHARACTER SET ascii;
    IF given IS NULL OR LENGTH(given) NOT BETWEEN shortest AND longest THEN
        SET problem = CONCAT(what, ' must have ', shortest, ' to ', longest, ' bytes, and must not be null');
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = problem;
    END IF;
    IF LOCATE(X'00', given) > 0 OR NOT (CAST(CONVERT(given USING utf8mb4) AS BINARY) <=> given) THEN
        SET problem = CONCAT(what, ' must be UTF-8 without a zero byte');
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = problem;
    END IF;
END;

-- Reads a time of RFC 3339. One without a zone is UTC.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}parse_time(given LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin, OUT utc DATETIME(6)) SQL SECURITY INVOKER
BEGIN
    IF given REGEXP '^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-2][0-9]:[0-5][0-9])?$' THEN
        -- The addition makes an impossible date null.
        SET utc = CAST(REGEXP_SUBSTR(given, '^.{19}([.][0-9]{1,6})?') AS DATETIME(6)) + INTERVAL 0 SECOND;
        IF SUBSTRING(given, -6, 1) IN ('+', '-') THEN
            SET utc = utc - INTERVAL IF(SUBSTRING(given, -6, 1) = '-', -1, 1) * (SUBSTRING(given, -5, 2) * 60 + RIGHT(given, 2)) MINUTE;
        END IF;
    END IF;
    IF given IS NOT NULL AND utc IS NULL THEN
        SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'not_before and expires_at: want a time such as 2030-01-31T12:00:00Z';
    END IF;
END;

-- For consumers in any language: 1 if the message is new. Call it in the transaction of the effect.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}once(in_consumer LONGBLOB, in_id LONGBLOB) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    CALL {{.Prefix}}check_text('consumer', in_consumer, 1, 255);
    CALL {{.Prefix}}check_text('the message id', in_id, 1, 1024);
    CALL {{.Prefix}}check_transaction(FALSE); -- or a message whose effect fails is lost
    INSERT INTO {{.Prefix}}inbox (consumer, id, at) VALUES (in_consumer, in_id, UTC_TIMESTAMP(6))
    ON DUPLICATE KEY UPDATE duplicates = duplicates + 1;
    SELECT ROW_COUNT() = 1 AS is_first;
END;

-- For producers in any language: adds a message in the caller's transaction, and returns its id.
CREATE PROCEDURE IF NOT EXISTS {{.Prefix}}add(
    in_destination LONGBLOB, in_key LONGBLOB, in_payload LONGBLOB, in_ordering_key LONGBLOB, in_options LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin
) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    DECLARE new_id, new_headers LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
    DECLARE new_type, new_correlation_id, new_reply_to, hashed LONGBLOB DEFAULT '';
    DECLARE new_content_type LONGBLOB DEFAULT 'application/json';
    DECLARE new_leave LONGBLOB DEFAULT 'false';
    DECLARE new_not_before, new_expires_at DATETIME(6);
    DECLARE new_lane INT DEFAULT 5;
    DECLARE i INT DEFAULT 1;
    DECLARE callers_insert_id BIGINT UNSIGNED DEFAULT LAST_INSERT_ID();
    IF in_destination IS NULL OR in_payload IS NULL THEN
        SIGNAL SQLSTATE '22004' SET MESSAGE_TEXT = 'destination and payload must not be null';
    END IF;
    SET in_key = COALESCE(in_key, '');
    SET in_ordering_key = COALESCE(in_ordering_key, '');
    CALL {{.Prefix}}check_text('destination', in_destination, 0, 1024);
    CALL {{.Prefix}}check_text('key', in_key, 0, 65535);
    CALL {{.Prefix}}check_text('ordering_key', in_ordering_key, 0, 1024);
    IF in_options IS NOT NULL THEN
        IF IF(JSON_VALID(in_options), JSON_TYPE(in_options) <> 'OBJECT', TRUE) THEN
            SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'options: want a JSON object, or NULL';
        END IF;
        IF NOT JSON_CONTAINS('["id", "type", "content_type", "headers", "not_before", "expires_at", "leave", "correlation_id", "reply_to"]', JSON_KEYS(in_options)) THEN
            SIGNAL SQLSTATE '22023'
                SET MESSAGE_TEXT = 'options: want only id, type, content_type, headers, not_before, expires_at, leave, correlation_id and reply_to';
        END IF;
        -- This removes the options that are null.
        SET in_options = JSON_MERGE_PATCH('{}', in_options);
        SET new_id = LOWER(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.id')));
        SET new_type = COALESCE(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.type')), '');
        SET new_content_type = COALESCE(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.content_type')), new_content_type);
        SET new_correlation_id = COALESCE(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.correlation_id')), '');
        SET new_reply_to = COALESCE(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.reply_to')), '');
        SET new_leave = COALESCE(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.leave')), new_leave);
        SET new_headers = JSON_EXTRACT(in_options, '$.headers');
        CALL {{.Prefix}}check_text('type', new_type, 0, 1024);
        CALL {{.Prefix}}check_text('content_type', new_content_type, 0, 1024);
        CALL {{.Prefix}}check_text('correlation_id', new_correlation_id, 0, 1024);
        CALL {{.Prefix}}check_text('reply_to', new_reply_to, 0, 1024);
        CALL {{.Prefix}}parse_time(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.not_before')), new_not_before);
        CALL {{.Prefix}}parse_time(JSON_UNQUOTE(JSON_EXTRACT(in_options, '$.expires_at')), new_expires_at);
        IF JSON_TYPE(new_headers) <> 'OBJECT' THEN
            SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'headers: want a JSON object';
        END IF;
        IF new_leave NOT IN ('true', 'false', '1', '0') THEN
            SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'leave: want true or false';
        END IF;
        IF LENGTH(new_id) <> 36 OR new_id NOT REGEXP '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN
            SIGNAL SQLSTATE '22023' SET MESSAGE_TEXT = 'id: want a UUID';
        END IF;
    END IF;
    IF new_id IS NULL THEN
        -- A UUID of version 7, so that new ids are neighbours in their index.
        SET new_id = LOWER(CONCAT(LPAD(HEX(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000), 12, '0'), HEX(RANDOM_BYTES(9))));
        SET new_id = CONCAT(LEFT(new_id, 8), '-', MID(new_id, 9, 4), '-7', MID(new_id, 13, 3), '-8', MID(new_id, 16, 3), '-', RIGHT(new_id, 12));
    END IF;
    -- The six lowest bits of FNV-1a, as in the library: rows of one ordering key are in one lane, whoever adds them.
    SET hashed = IF(LENGTH(in_ordering_key) = 0, CAST(new_id AS BINARY), in_ordering_key);
    WHILE i <= LENGTH(hashed) DO
        SET new_lane = ((new_lane ^ ASCII(SUBSTRING(hashed, i, 1))) * 19) & 63;
        SET i = i + 1;
    END WHILE;
    CALL {{.Prefix}}check_transaction(FALSE); -- or the message outlives a rollback
    INSERT INTO {{.Prefix}}outbox (id, lane, destination, routing_keys, ordering_key, type, content_type, correlation_id, reply_to,
        headers, payload, leave_unknown, expires_at, not_before, due_at, created_at)
    VALUES (new_id, new_lane, in_destination, CONCAT('[', JSON_QUOTE(CONVERT(in_key USING utf8mb4)), ']'), in_ordering_key, new_type, new_content_type,
        new_correlation_id, new_reply_to, new_headers, in_payload, new_leave IN ('true', '1'), new_expires_at, new_not_before,
        IF(new_not_before > UTC_TIMESTAMP(6), new_not_before, NULL), UTC_TIMESTAMP(6));
    DO LAST_INSERT_ID(callers_insert_id);
    SELECT CAST(new_id AS CHAR(36)) AS id;
END;

-- +goose Down
DROP PROCEDURE IF EXISTS {{.Prefix}}add;

DROP PROCEDURE IF EXISTS {{.Prefix}}once;

DROP PROCEDURE IF EXISTS {{.Prefix}}parse_time;

DROP PROCEDURE IF EXISTS {{.Prefix}}check_text;

DROP PROCEDURE IF EXISTS {{.Prefix}}savepoint;

DROP PROCEDURE IF EXISTS {{.Prefix}}check_transaction;
