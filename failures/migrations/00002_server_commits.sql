-- +goose Up
-- This only adds, so the counter 'version' stays, and an older serve keeps running.
INSERT INTO {{.Table}}counters VALUES ('revision', 2);

-- The table is there already if a dump from before this migration was restored over the store.
CREATE TABLE IF NOT EXISTS {{.Table}}server_commits (
	server text NOT NULL, lock_name text NOT NULL, at bigint NOT NULL, PRIMARY KEY (server, lock_name));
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
		EXECUTE format('GRANT %s ON {{.Table}}server_commits TO %s', given.privilege_type,
			CASE given.grantee WHEN 0 THEN 'PUBLIC' ELSE given.grantee::regrole::text END);
	END LOOP;
	BEGIN
		EXECUTE format('ALTER TABLE {{.Table}}server_commits OWNER TO %s', model.relowner::regrole);
	EXCEPTION WHEN insufficient_privilege THEN
		NULL; -- the grants are enough for serve
	END;
END $$;
-- +goose StatementEnd
{{end}}
-- +goose Down
-- An older release needs no way down.
