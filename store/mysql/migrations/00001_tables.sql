-- +goose Up
-- MySQL commits each of these statements by itself, so each can run twice.
-- Times are UTC. Text is stored as bytes, because collations take different keys for the same.
CREATE TABLE IF NOT EXISTS {{.Prefix}}outbox (
    seq              BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    id               CHAR(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    lane             SMALLINT NOT NULL,
    -- Pending comes last, so that a poll ends where the index ends.
    state            ENUM('published', 'failed', 'publishing', 'pending') NOT NULL DEFAULT 'pending',
    destination      VARBINARY(1024) NOT NULL,
    -- A JSON array.
    routing_keys     LONGBLOB NOT NULL,
    ordering_key     VARBINARY(1024) NOT NULL DEFAULT '',
    type             VARBINARY(1024) NOT NULL DEFAULT '',
    content_type     VARBINARY(1024) NOT NULL DEFAULT '',
    correlation_id   VARBINARY(1024) NOT NULL DEFAULT '',
    reply_to         VARBINARY(1024) NOT NULL DEFAULT '',
    -- A JSON object.
    headers          LONGBLOB,
    payload          LONGBLOB NOT NULL,
    -- A claim weighs rows without reading their payloads.
    payload_size     BIGINT AS (LENGTH(payload)) STORED,
    -- If nobody knows whether the row was published, it fails, and a person decides.
    leave_unknown    BOOLEAN NOT NULL DEFAULT FALSE,
    not_before       DATETIME(6),
    expires_at       DATETIME(6),
    created_at       DATETIME(6) NOT NULL,
    -- A pending row waits until then: for its not_before, or to be tried again.
    due_at           DATETIME(6),
    publishing_since DATETIME(6),
    published_at     DATETIME(6),
    relay            VARBINARY(255) NOT NULL DEFAULT '',
    token            BIGINT NOT NULL DEFAULT 0,
    confirmed        BIGINT NOT NULL DEFAULT 0,
    refusals         INT NOT NULL DEFAULT 0,
    refused          BOOLEAN AS (refusals > 0) STORED,
    unknowns         INT NOT NULL DEFAULT 0,
    -- The later rows of its ordering key wait for it.
    holds            BOOLEAN NOT NULL DEFAULT FALSE,
    class            VARCHAR(32) NOT NULL DEFAULT '',
    error            LONGTEXT,
    error_at         DATETIME(6),
    UNIQUE INDEX by_id (id),
    -- Polls and claims search this index alone.
    INDEX by_state (state, due_at, destination, lane, refused, refusals, seq, ordering_key),
    INDEX by_holds (holds, destination, lane),
    INDEX by_published (published_at)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS {{.Prefix}}relays (
    id      VARBINARY(255) NOT NULL PRIMARY KEY,
    name    LONGTEXT NOT NULL,
    beat    BIGINT NOT NULL,
    -- Microseconds.
    lease   BIGINT NOT NULL,
    -- The destinations that it cannot publish to.
    closed  LONGTEXT NOT NULL,
    seen_at DATETIME(6) NOT NULL
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS {{.Prefix}}leases (
    lane  SMALLINT NOT NULL PRIMARY KEY,
    relay VARBINARY(255) NOT NULL DEFAULT '',
    token BIGINT NOT NULL DEFAULT 0
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

INSERT IGNORE INTO {{.Prefix}}leases (lane)
WITH RECURSIVE lanes (lane) AS (SELECT 0 UNION ALL SELECT lane + 1 FROM lanes WHERE lane < 63) SELECT lane FROM lanes;

-- Duplicates meet in the primary key. In any other unique index they would lock their neighbours, too.
CREATE TABLE IF NOT EXISTS {{.Prefix}}inbox (
    consumer   VARBINARY(255) NOT NULL,
    id         VARBINARY(1024) NOT NULL,
    replay     VARBINARY(1024) NOT NULL DEFAULT '',
    at         DATETIME(6) NOT NULL,
    duplicates BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (consumer, id),
    INDEX by_time (consumer, at),
    INDEX by_duplicates (consumer, duplicates)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS {{.Prefix}}marks (
    consumer  VARBINARY(255) NOT NULL,
    aggregate VARBINARY(1024) NOT NULL,
    -- Nanoseconds since 1970.
    time      BIGINT,
    sequence  BIGINT NOT NULL DEFAULT 0,
    stale     BIGINT NOT NULL DEFAULT 0,
    gaps      BIGINT NOT NULL DEFAULT 0,
    -- Null while an aggregate is only locked: there is no mark yet.
    set_at    DATETIME(6),
    PRIMARY KEY (consumer, aggregate)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS {{.Prefix}}set_aside (
    -- SHA-256 of consumer, reason and message_id, with zero bytes between them. Of id, if there is no message_id.
    digest         BINARY(32) NOT NULL PRIMARY KEY,
    id             CHAR(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    consumer       VARBINARY(255) NOT NULL,
    queue          LONGBLOB NOT NULL,
    reason         VARBINARY(1024) NOT NULL,
    note           LONGBLOB NOT NULL,
    message_id     LONGBLOB NOT NULL,
    correlation_id LONGBLOB NOT NULL,
    exchange       LONGBLOB NOT NULL,
    routing_key    LONGBLOB NOT NULL,
    type           LONGBLOB NOT NULL,
    content_type   LONGBLOB NOT NULL,
    headers        LONGBLOB NOT NULL,
    payload        LONGBLOB NOT NULL,
    payload_size   BIGINT AS (LENGTH(payload)) STORED,
    at             DATETIME(6) NOT NULL,
    replayed_at    DATETIME(6),
    replays        INT NOT NULL DEFAULT 0,
    UNIQUE INDEX by_id (id),
    INDEX by_time (at, id),
    INDEX by_consumer (consumer, at)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- +goose Down
DROP TABLE IF EXISTS {{.Prefix}}outbox, {{.Prefix}}relays, {{.Prefix}}leases, {{.Prefix}}inbox, {{.Prefix}}marks, {{.Prefix}}set_aside;
