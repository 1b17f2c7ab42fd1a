-- +goose Up
-- The broker to which each destination belongs. A relay on another one takes none of its rows.
CREATE TABLE IF NOT EXISTS {{.Prefix}}owners (
    destination  VARBINARY(1024) NOT NULL PRIMARY KEY,
    broker_kind  VARBINARY(255) NOT NULL,
    virtual_host VARBINARY(1024) NOT NULL
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- The broker of each relay. Older relays leave it empty.
-- MySQL has no ADD COLUMN IF NOT EXISTS, and this must be able to run twice.
SET @holdfast_statement = IF(
    EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = '{{.Prefix}}relays' AND column_name = 'broker_kind'),
    'DO 0',
    'ALTER TABLE {{.Prefix}}relays ADD COLUMN broker_kind VARBINARY(255) NOT NULL DEFAULT '''', ADD COLUMN virtual_host VARBINARY(1024) NOT NULL DEFAULT ''''');

PREPARE holdfast_statement FROM @holdfast_statement;

EXECUTE holdfast_statement;

DEALLOCATE PREPARE holdfast_statement;

-- +goose Down
DROP TABLE IF EXISTS {{.Prefix}}owners;
