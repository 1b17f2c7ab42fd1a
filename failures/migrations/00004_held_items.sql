-- +goose Up
-- This only adds, so the counter 'version' stays, and an older serve keeps running.
UPDATE {{.Table}}counters SET n = 4 WHERE name = 'revision';

-- The table is there already if a dump from before this migration was restored over the store.
CREATE TABLE IF NOT EXISTS {{.Table}}held_items (
	number bigint NOT NULL, changed_at bigint NOT NULL, plan_id integer NOT NULL, target integer NOT NULL, on_trial boolean NOT NULL,
	state text NOT NULL, digest {{.Bytes}} NOT NULL, PRIMARY KEY (plan_id, number));
CREATE INDEX IF NOT EXISTS {{.Index}}held_items_state ON {{.Table}}held_items (state, changed_at);
{{if .Postgres}}
-- Whoever may use the store may use the new table, also if another role migrates.
-- +goose StatementBegin
DO $$
DECLARE
	model pg_class;
	given record;
BEGIN
	SELECT * INTO model FROM pg_class WHERE oid = '{{.Table}}counters'::regclass;
	FOR given IN SELECT * FROM aclexplode(coalesce(model.relacl, acldefault('r', model.relowner))) LOOP
		EXECUTE format('GRANT %s ON {{.Table}}held_items TO %s', given.privilege_type,
			CASE given.grantee WHEN 0 THEN 'PUBLIC' ELSE given.grantee::regrole::text END);
	END LOOP;
	BEGIN
		EXECUTE format('ALTER TABLE {{.Table}}held_items OWNER TO %s', model.relowner::regrole);
	EXCEPTION WHEN insufficient_privilege THEN
		NULL; -- the grants are enough for serve
	END;
END $$;
-- +goose StatementEnd
{{end}}
-- +goose Down
-- An older release needs no way down.
