-- +goose Up
-- Producers built for version 3 write outbox.scheduled and read relays.idle. Nothing
-- else uses them. These statements may run twice.
ALTER TABLE {{.Outbox}} ADD COLUMN IF NOT EXISTS scheduled boolean NOT NULL DEFAULT false;
ALTER TABLE {{.Relays}} ADD COLUMN IF NOT EXISTS idle boolean NOT NULL DEFAULT false;
GRANT SELECT (idle) ON {{.Relays}} TO PUBLIC;

-- Without due_at, a relay would publish a scheduled row at once.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION {{.Schema}}.{{.Prefix}}outbox_schedule() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.due_at := NEW.not_before;
    NEW.scheduled := false;
    RETURN NEW;
END
$$;
-- +goose StatementEnd

CREATE OR REPLACE TRIGGER outbox_schedule BEFORE INSERT ON {{.Outbox}}
FOR EACH ROW WHEN (NEW.scheduled) EXECUTE FUNCTION {{.Schema}}.{{.Prefix}}outbox_schedule();

-- +goose Down
DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}outbox_schedule CASCADE;
ALTER TABLE {{.Outbox}} DROP COLUMN IF EXISTS scheduled;
ALTER TABLE {{.Relays}} DROP COLUMN IF EXISTS idle;
