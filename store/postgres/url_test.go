package postgres

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/store"
)

func TestOpen_refuses_a_password_whose_end_would_be_the_host(t *testing.T) {
	_, err := Open(t.Context(), Config{URL: "postgres://svc:p@hunter2@db/shop"})
	if !errors.Is(err, store.ErrConfig) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}

func TestParseURL_verifies_the_server_for_Prismas_strict(t *testing.T) {
	for _, query := range []string{"sslaccept=strict", "sslmode=require&sslaccept=strict&schema=x"} {
		config, err := parseURL("postgresql://u:p@db/shop?" + query)
		if err != nil {
			t.Fatal(err)
		}
		if c := config.ConnConfig; c.TLSConfig.InsecureSkipVerify || len(c.Fallbacks) > 0 || c.RuntimeParams["sslaccept"] != "" {
			t.Errorf("%s: the server is not verified, or gets %v", query, c.RuntimeParams)
		}
	}
}
