-- +goose Up
-- A place is a queue and a type. These are the places after the first that have handled the id, as different work:
-- QUEUE:TYPE in hex, with spaces between them.
ALTER TABLE {{.Prefix}}inbox ADD COLUMN later_places TEXT;

-- What holdfast inbox same and holdfast inbox different have declared, with a row for each direction.
-- Empty types stand for two whole queues, or for all types of one queue.
CREATE TABLE {{.Prefix}}inbox_work (
    consumer    TEXT NOT NULL,
    -- SHA-256 of the next four columns.
    digest      TEXT NOT NULL,
    queue       TEXT NOT NULL,
    type        TEXT NOT NULL,
    other_queue TEXT NOT NULL,
    other_type  TEXT NOT NULL,
    same        INTEGER NOT NULL,
    PRIMARY KEY (consumer, digest)
) STRICT, WITHOUT ROWID;

-- +goose Down
DROP TABLE IF EXISTS {{.Prefix}}inbox_work;
ALTER TABLE {{.Prefix}}inbox DROP COLUMN later_places;
