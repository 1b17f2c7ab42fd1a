-- +goose Up
-- This only adds, so the counter 'version' stays, and an older serve keeps running.
UPDATE {{.Table}}counters SET n = 3 WHERE name = 'revision';

-- The tables are there already if a dump from before this migration was restored over the store.
CREATE TABLE IF NOT EXISTS {{.Table}}source_states (queue text NOT NULL, broker text NOT NULL, record text NOT NULL, PRIMARY KEY (queue, broker));
CREATE TABLE IF NOT EXISTS {{.Table}}source_controls (queue text NOT NULL, broker text NOT NULL, record text NOT NULL, PRIMARY KEY (queue, broker));
CREATE TABLE IF NOT EXISTS {{.Table}}source_minutes (
	at bigint NOT NULL, done bigint NOT NULL, failed bigint NOT NULL, backlog bigint NOT NULL, queue text NOT NULL, broker text NOT NULL, release text NOT NULL);
CREATE INDEX IF NOT EXISTS {{.Index}}source_minutes_queue ON {{.Table}}source_minutes (queue, broker, at);
CREATE TABLE IF NOT EXISTS {{.Table}}replicas (
	id text PRIMARY KEY, at bigint NOT NULL, running integer NOT NULL, active integer NOT NULL, queue text NOT NULL, broker text NOT NULL, record text NOT NULL);
{{if .Postgres}}
-- Whoever may use the store may use the new tables, also if another role migrates.
-- +goose StatementBegin
DO $$
DECLARE
	model pg_class;
	given record;
	added text;
BEGIN
	SELECT * INTO model FROM pg_class WHERE oid = '{{.Table}}counters'::regclass;
	FOREACH added IN ARRAY ARRAY['source_states', 'source_controls', 'source_minutes', 'replicas'] LOOP
		FOR given IN SELECT * FROM aclexplode(coalesce(model.relacl, acldefault('r', model.relowner))) LOOP
			EXECUTE format('GRANT %s ON {{.Table}}%s TO %s', given.privilege_type, added,
				CASE given.grantee WHEN 0 THEN 'PUBLIC' ELSE given.grantee::regrole::text END);
		END LOOP;
		BEGIN
			EXECUTE format('ALTER TABLE {{.Table}}%s OWNER TO %s', added, model.relowner::regrole);
		EXCEPTION WHEN insufficient_privilege THEN
			NULL; -- the grants are enough for serve
		END;
	END LOOP;
END $$;
-- +goose StatementEnd
{{end}}
-- +goose Down
-- An older release needs no way down.
