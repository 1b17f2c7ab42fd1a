-- +goose Up
-- The broker to which each destination belongs. A relay on another one takes none of its rows.
CREATE TABLE {{.Owners}} (
    destination  text PRIMARY KEY,
    broker_kind  text NOT NULL,
    virtual_host text NOT NULL
);

-- Roles keep working: each gets the rights on the new table that it has on the relays.
-- +goose StatementBegin
DO $grants$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = '{{.Relays}}'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE')
    LOOP
        EXECUTE format('GRANT %s ON {{.Owners}} TO %s', given.privilege_type, given.grantee);
    END LOOP;
END
$grants$;
-- +goose StatementEnd

-- The broker of each relay. Older relays leave it empty.
ALTER TABLE {{.Relays}} ADD COLUMN broker_kind text NOT NULL DEFAULT '', ADD COLUMN virtual_host text NOT NULL DEFAULT '';

-- +goose Down
ALTER TABLE IF EXISTS {{.Relays}} DROP COLUMN IF EXISTS broker_kind, DROP COLUMN IF EXISTS virtual_host;
DROP TABLE IF EXISTS {{.Owners}};
