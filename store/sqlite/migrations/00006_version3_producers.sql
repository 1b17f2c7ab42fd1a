-- +goose Up
-- Producers built for version 3 write this column. Nothing else uses it.
ALTER TABLE {{.Prefix}}outbox ADD COLUMN scheduled INTEGER NOT NULL DEFAULT 0;

-- Without due_at, a relay would publish a scheduled row at once.
-- +goose StatementBegin
CREATE TRIGGER {{.Prefix}}outbox_schedule AFTER INSERT ON {{.Prefix}}outbox WHEN NEW.scheduled
BEGIN
    UPDATE {{.Prefix}}outbox SET due_at = not_before, scheduled = 0 WHERE seq = NEW.seq;
END;
-- +goose StatementEnd

-- +goose Down
DROP TRIGGER IF EXISTS {{.Prefix}}outbox_schedule;
ALTER TABLE {{.Prefix}}outbox DROP COLUMN scheduled;
