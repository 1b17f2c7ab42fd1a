package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

func TestErrorsHaveTheirClass(t *testing.T) {
	for code, want := range map[string]error{
		"53100": store.ErrFull, "25006": store.ErrFull, "53300": store.ErrUnreachable, "57P01": store.ErrUnreachable,
		"08006": store.ErrUnreachable, "58030": store.ErrUnreachable, "42P01": store.ErrSchema, "42703": store.ErrSchema,
		"3F000": store.ErrSchema, "55P03": store.ErrBusy, "57014": store.ErrBusy, "40001": store.ErrBusy, "40P01": store.ErrBusy,
		"42501": store.ErrRefused, "28P01": store.ErrRefused, "22021": store.ErrConfig, "54000": store.ErrConfig,
		"XX000": store.ErrRefused,
	} {
		err := classify("testing", "", fmt.Errorf("wrapped: %w", &pgconn.PgError{Code: code}))
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", code, err, want)
		}
	}
	for _, lost := range []error{io.EOF, io.ErrUnexpectedEOF, &net.OpError{Op: "read", Err: errors.New("reset")}, net.ErrClosed} {
		if err := classify("testing", "", lost); !errors.Is(err, store.ErrUnreachable) {
			t.Errorf("%v: %v", lost, err)
		}
	}
	if err := classify("testing", "", context.Canceled); !errors.Is(err, context.Canceled) || sqldb.HasClass(err) {
		t.Errorf("a cancelled context: %v", err)
	}
	if err := classify("testing", "", nil); err != nil {
		t.Errorf("no error: %v", err)
	}
}

func TestURLErrorsHideThePassword(t *testing.T) {
	for _, password := range []string{"/hunter2", "12/hunter2", "?hunter2", "#hunter2", "%zzhunter2", "hunter2 x"} {
		_, err := Open(t.Context(), Config{URL: "postgres://svc:" + password + "@127.0.0.1:1/db"})
		if !errors.Is(err, store.ErrConfig) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", password, err)
		}
	}
	if printed := fmt.Sprintf("%+v %#v", Config{URL: "postgres://svc:hunter2@h/db"}, Config{URL: "password=hunter2"}); strings.Contains(printed, "hunter2") {
		t.Errorf("a Config prints as %s", printed)
	}
	s, err := Open(t.Context(), Config{URL: "host=127.0.0.1 port=1 user=a:b password=hunter2@x"})
	if err == nil {
		defer s.Close()
		err = s.Check(t.Context())
	}
	if !errors.Is(err, store.ErrUnreachable) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("key=value: %v", err)
	}
}

func TestStatementsAreShownWithoutValues(t *testing.T) {
	for query, want := range map[string]string{
		`UPDATE t1 SET a = 'it''s secret', b = 42 WHERE c = $1`: `UPDATE t1 SET a = ?, b = ? WHERE c = $1`,
		`SELECT E'a\'secret' || "Col1", 1.5`:                    `SELECT ? || "Col1", ?`,
		`SELECT $tag$secret$tag$, $$secret$$`:                   `SELECT ?, ?`,
		`SELECT 'cut off secre`:                                 `SELECT ?`,
		`SELECT $$cut off secre`:                                `SELECT ?`,
		"SELECT 1 -- secret\nFROM t /* secret */":               `SELECT ? ? FROM t ?`,
		`SELECT x'ff', U&'secret', b'01'`:                       `SELECT ?, ?, ?`,
		"a\n\t b":                                               `a b`,
		strings.Repeat("ą", 300):                                strings.Repeat("ą", 200),
	} {
		if got := withoutValues(query); got != want {
			t.Errorf("%s\n got %s\nwant %s", query, got, want)
		}
	}
}

// No text may break out of its array element.
func TestElementsOfAnArray(t *testing.T) {
	for want, value := range map[string]any{
		`"a"`: "a", `"a\"b\\c,{}"`: `a"b\c,{}`, `""`: "", `NULL`: nil, `"\\x00ff"`: []byte{0, 255}, `true`: true, `7`: int16(7),
	} {
		if got := arrayElement(value); got != want {
			t.Errorf("%q becomes %s, want %s", value, got, want)
		}
	}
}

// A printed script names every table, and nothing outside its layout.
func TestScriptsNameTheirLayout(t *testing.T) {
	for _, down := range []bool{false, true} {
		script, err := Script(Layout{Schema: "billing", Prefix: "hf_"}, down)
		if err != nil {
			t.Fatal(err)
		}
		for _, table := range []string{"outbox", "relays", "leases", "owners", "inbox", "inbox_work", "marks", "set_aside", "holdfast_migrations"} {
			if !strings.Contains(script, "billing.hf_"+table) {
				t.Errorf("down %v: there is no billing.hf_%s in\n%s", down, table, script)
			}
		}
		if strings.Contains(script, "{{") || strings.Contains(script, "goose") {
			t.Errorf("down %v:\n%s", down, script)
		}
	}
}

func TestConnectingToASilentHostTimesOut(t *testing.T) {
	t.Setenv("PGCONNECT_TIMEOUT", "")
	for url, want := range map[string]time.Duration{"postgres://a,b/d": 10 * time.Second, "postgres://a,b/d?connect_timeout=60": time.Minute} {
		pool, err := openPool(t.Context(), url, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := pool.Config().ConnConfig.ConnectTimeout; got != want {
			t.Errorf("%s: after %v, want %v", url, got, want)
		}
		pool.Close()
	}
}

func TestARevokedSystemViewIsNamedInTheGrant(t *testing.T) {
	err := classify("looking", "GRANT SELECT ON outbox TO the_role", &pgconn.PgError{Code: codePermission, Message: "permission denied for view pg_locks"})
	if !strings.Contains(err.Error(), "GRANT SELECT ON pg_locks TO the_role") {
		t.Error(err)
	}
}
