-- +goose Up
-- The broker to which each destination belongs. A relay on another one takes none of its rows.
CREATE TABLE {{.Prefix}}owners (
    destination  TEXT NOT NULL PRIMARY KEY,
    broker_kind  TEXT NOT NULL,
    virtual_host TEXT NOT NULL
);

-- The broker of each relay. Older relays leave it empty.
ALTER TABLE {{.Prefix}}relays ADD COLUMN broker_kind TEXT NOT NULL DEFAULT '';
ALTER TABLE {{.Prefix}}relays ADD COLUMN virtual_host TEXT NOT NULL DEFAULT '';

-- +goose Down
ALTER TABLE {{.Prefix}}relays DROP COLUMN virtual_host;
ALTER TABLE {{.Prefix}}relays DROP COLUMN broker_kind;
DROP TABLE IF EXISTS {{.Prefix}}owners;
