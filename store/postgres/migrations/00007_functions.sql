-- +goose Up
-- For consumers in any language: true if the message is new. Call it in the transaction of the effect.
-- +goose StatementBegin
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id text) RETURNS boolean LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    is_first boolean;
BEGIN
    IF coalesce(octet_length($1), 0) NOT BETWEEN 1 AND 255 THEN
        RAISE EXCEPTION 'consumer must have 1 to 255 bytes' USING ERRCODE = 'check_violation';
    END IF;
    -- All messages without an id would count as one.
    IF coalesce(octet_length($2), 0) NOT BETWEEN 1 AND 1024 THEN
        RAISE EXCEPTION 'the message id must have 1 to 1024 bytes' USING ERRCODE = 'check_violation',
            HINT = 'Let the producer set a message id, or take one from the body.';
    END IF;
    -- The two times are equal without BEGIN, but only in the simple query protocol.
    IF statement_timestamp() = transaction_timestamp() AND current_query() ~* '^\s*select\s+[\w."]*once"?\s*\([^();]*\)(\s+(as\s+)?[\w"]+)?[\s;]*$' THEN
        RAISE EXCEPTION 'once needs a transaction: otherwise a message whose effect fails is lost' USING ERRCODE = 'no_active_sql_transaction',
            HINT = 'Call it after BEGIN, and commit it together with the effect.';
    END IF;
    INSERT INTO {{.Inbox}} AS i (consumer, id) VALUES ($1, $2)
    ON CONFLICT (consumer, id) DO UPDATE SET duplicates = i.duplicates + 1
    RETURNING i.duplicates = 0 INTO is_first;
    RETURN is_first;
END
$$;
-- +goose StatementEnd

-- In the extended query protocol, a missing BEGIN shows only at the commit: no COMMIT statement is running then.
-- +goose StatementBegin
CREATE FUNCTION {{.Schema}}.{{.Prefix}}check_once() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_query() IS NULL THEN
        RAISE EXCEPTION 'once needs a transaction: otherwise a message whose effect fails is lost' USING ERRCODE = 'no_active_sql_transaction',
            HINT = 'Call it after BEGIN, and commit it together with the effect.';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE CONSTRAINT TRIGGER {{.Prefix}}check_once AFTER INSERT ON {{.Inbox}} INITIALLY DEFERRED FOR EACH ROW
WHEN (current_query() ~* '^\s*select\s+[\w."]*once"?\s*\([^();]*\)(\s+(as\s+)?[\w"]+)?[\s;]*$')
EXECUTE FUNCTION {{.Schema}}.{{.Prefix}}check_once();
-- +goose StatementEnd

-- The function for text does not call this one, so that its callers need no new grant.
-- +goose StatementBegin
CREATE FUNCTION {{.Schema}}.{{.Prefix}}add(
    destination text, key text, payload bytea, ordering_key text DEFAULT '', type text DEFAULT '', content_type text DEFAULT NULL,
    headers jsonb DEFAULT NULL, id uuid DEFAULT NULL, not_before timestamptz DEFAULT NULL, expires_at timestamptz DEFAULT NULL,
    leave boolean DEFAULT false, correlation_id text DEFAULT '', reply_to text DEFAULT ''
) RETURNS uuid LANGUAGE plpgsql AS $$
DECLARE
    ordering_key text := coalesce(ordering_key, '');
    id uuid := coalesce(id, gen_random_uuid());
    bytes bytea := convert_to(CASE ordering_key WHEN '' THEN id::text ELSE ordering_key END, 'UTF8');
    lane integer := 5;
BEGIN
    -- No NULL may reach the table: its error would write the payload into the server's log.
    IF destination IS NULL OR payload IS NULL THEN
        RAISE EXCEPTION 'destination and payload must not be null' USING ERRCODE = 'not_null_violation';
    END IF;
    IF jsonb_typeof(headers) <> 'object' THEN
        RAISE EXCEPTION 'headers: want a JSON object, not %', jsonb_typeof(headers) USING ERRCODE = 'check_violation';
    END IF;
    -- The six lowest bits of FNV-1a, as in the library.
    FOR i IN 0 .. length(bytes) - 1 LOOP
        lane := ((lane # (get_byte(bytes, i) & 63)) * 19) & 63;
    END LOOP;
    INSERT INTO {{.Outbox}} (id, lane, destination, keys, ordering_key, type, content_type, headers, payload, not_before, due_at, expires_at,
        leave, correlation_id, reply_to)
    VALUES (id, lane, destination, ARRAY[key], ordering_key, coalesce(type, ''), coalesce(content_type, 'application/octet-stream'), headers,
        payload, not_before, CASE WHEN not_before > clock_timestamp() THEN not_before END, expires_at,
        coalesce(leave, false), coalesce(correlation_id, ''), coalesce(reply_to, ''));
    RETURN id;
END
$$;
-- +goose StatementEnd

-- The other types are cast to text. No call is ambiguous: PostgreSQL takes an untyped argument
-- as text, and only an ordering key of type text has a default.
-- +goose StatementBegin
DO $overloads$
DECLARE
    payload_type text;
    key_type text;
BEGIN
    FOREACH payload_type IN ARRAY ARRAY['text', 'bytea', 'json', 'jsonb'] LOOP
        FOREACH key_type IN ARRAY ARRAY['text DEFAULT NULL', 'bigint', 'uuid'] LOOP
            CONTINUE WHEN payload_type IN ('text', 'bytea') AND key_type = 'text DEFAULT NULL';
            EXECUTE format($function$
                CREATE FUNCTION {{.Schema}}.{{.Prefix}}add(
                    destination text, key text, payload %s, ordering_key %s, type text DEFAULT NULL, content_type text DEFAULT NULL,
                    headers jsonb DEFAULT NULL, id uuid DEFAULT NULL, not_before timestamptz DEFAULT NULL, expires_at timestamptz DEFAULT NULL,
                    leave boolean DEFAULT NULL, correlation_id text DEFAULT NULL, reply_to text DEFAULT NULL
                ) RETURNS uuid LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}add($1, $2, $3::%s, $4::text, $5, $6, $7, $8, $9, $10, $11, $12, $13)'
            $function$, payload_type, key_type, CASE payload_type WHEN 'bytea' THEN 'bytea' ELSE 'text' END);
        END LOOP;
    END LOOP;
END
$overloads$;
-- +goose StatementEnd

CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id bigint) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2::text)';
CREATE FUNCTION {{.Schema}}.{{.Prefix}}once(consumer text, id uuid) RETURNS boolean LANGUAGE sql AS 'SELECT {{.Schema}}.{{.Prefix}}once($1, $2::text)';

-- +goose Down
DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}check_once() CASCADE;
DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}once(text, text), {{.Schema}}.{{.Prefix}}once(text, bigint), {{.Schema}}.{{.Prefix}}once(text, uuid);

-- +goose StatementBegin
DO $overloads$
DECLARE
    payload_type text;
    key_type text;
BEGIN
    FOREACH payload_type IN ARRAY ARRAY['text', 'bytea', 'json', 'jsonb'] LOOP
        FOREACH key_type IN ARRAY ARRAY['text', 'bigint', 'uuid'] LOOP
            CONTINUE WHEN payload_type = 'text' AND key_type = 'text';
            EXECUTE format('DROP FUNCTION IF EXISTS {{.Schema}}.{{.Prefix}}add(text, text, %s, %s, text, text, jsonb, uuid, timestamptz, timestamptz, boolean, text, text)',
                payload_type, key_type);
        END LOOP;
    END LOOP;
END
$overloads$;
-- +goose StatementEnd
