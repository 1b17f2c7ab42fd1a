-- +goose Up
-- The queue and the type of the message that has made the record. They are null if its consumer did not say.
ALTER TABLE {{.Prefix}}inbox ADD COLUMN first_queue TEXT;
ALTER TABLE {{.Prefix}}inbox ADD COLUMN first_type TEXT;

-- +goose Down
ALTER TABLE {{.Prefix}}inbox DROP COLUMN first_type;
ALTER TABLE {{.Prefix}}inbox DROP COLUMN first_queue;
