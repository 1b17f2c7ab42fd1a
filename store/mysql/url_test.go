package mysql

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

func TestURLsOfOtherClientsAreRead(t *testing.T) {
	for raw, want := range map[string]string{
		"mysql://u:p%2F@db/shop": "u p/ db:3306 shop preferred",
		"mysql2://u:p@[::1]:1/shop?rejectReadOnly=true&pool=5&ssl_mode=required": "u p [::1]:1 shop required",
		"jdbc:mysql://db/shop?user=u&password=p&sslMode=VERIFY_IDENTITY":         "u p db:3306 shop verifyidentity",
		"mysql+pymysql://u:p@/shop?unix_socket=/run/db&charset=utf8mb4":          "u p /run/db shop disabled",
	} {
		e, err := parseURL(raw)
		if err != nil {
			t.Fatalf("%s: %v", raw, err)
		}
		if got := strings.Join([]string{e.config.User, e.config.Passwd, e.config.Addr, e.config.DBName, e.tlsMode}, " "); got != want {
			t.Errorf("%s: got %q, want %q", raw, got, want)
		}
	}
}

func TestABadURLIsRefusedWithoutItsPassword(t *testing.T) {
	const good = "mysql://u:secret@db/shop"
	for _, raw := range []string{
		"", "u:secret@tcp(db)/shop", "mysql://u:secret@db", "mysql://u:1/secret@db/shop", "postgres://u:secret@db/shop", "mysql://u:secret@a,b/shop",
		good + "?secret", good + "?ssl-mode=secret", good + "?ssl-ca=secret", good + "?tls=true&ssl-mode=DISABLED", good + "?connect_timeout=secret",
	} {
		config := Config{URL: raw}
		_, err := Open(t.Context(), config)
		if shown := fmt.Sprintf("%v %v %#v", err, config, config); !errors.Is(err, store.ErrConfig) || strings.Contains(shown, "secret") {
			t.Errorf("%s: %s", raw, shown)
		}
	}
}
