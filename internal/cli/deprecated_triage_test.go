package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/store/sqlite"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestDeprecated_setaside_redrive(t *testing.T) {
	f, db := newFakeWithDatabase(t)
	for i, queue := range []string{"orders", "nowhere", "orders"} {
		m := &holdfast.Message{ID: fmt.Sprint(i), Origin: broker.Origin{Queue: queue}}
		inTransaction(t, db, func(tx *sqlite.Tx) error { return inbox.SetAside(t.Context(), tx, "billing", m, "no_order", "") })
	}
	f.want(f.run("setaside", "redrive"), cmdutil.ExitUsage, "which messages?")
	f.want(f.run("setaside", "redrive", "--help"), cmdutil.ExitOK, "(default 1000)")
	f.want(f.run("setaside", "redrive", "--all", "--dry-run"), cmdutil.ExitOK, "would give back 3 messages")
	f.want(f.run("setaside", "redrive", "--reason", "other"), cmdutil.ExitOK, "gave back 0 of 0")
	f.want(f.run("setaside", "redrive", "--all"), cmdutil.ExitIncomplete, "gave back 1 of 3")
	f.wantDepth("orders", 1)
	r := f.run("setaside", "redrive", "--all", "--to-queue", "orders", "--output", "json")
	f.want(r, cmdutil.ExitOK, `"verb":"redriven"`, `"moved":2`)
	f.wantDepth("orders", 3)
	if !json.Valid([]byte(r.out)) {
		t.Errorf("stdout is not JSON: %s", r.out)
	}
	if help := f.run("setaside", "--help").out; strings.Contains(help, "redrive") {
		t.Error(help)
	}
}

func TestDeprecated_parked_JSON_has_the_totals_of_a_queue(t *testing.T) {
	f := newFake(t)
	f.parkMany(3)
	var got triage.Summary
	for line := range strings.Lines(f.run("parked", "--from", "orders.parked", "--output", "json").out) {
		if strings.Contains(line, `"type":"summary"`) {
			if err := json.Unmarshal([]byte(line), &got); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got.Count != 3 || got.Reasons[broker.ReasonExhausted] != 3 || got.Oldest.IsZero() {
		t.Errorf("%+v", got)
	}
}

func TestDeprecated_doctor_writes_SARIF(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/overview":
			fmt.Fprint(w, `{"product_name": "RabbitMQ", "rabbitmq_version": "4.3.6", "rates_mode": "basic"}`)
		case "/api/queues":
			fmt.Fprint(w, `[{"name": "orders", "vhost": "/", "type": "classic", "durable": true, "arguments": {"x-dead-letter-exchange": "gone"}}]`)
		default:
			fmt.Fprint(w, "[]")
		}
	}))
	defer api.Close()
	f, file := newFake(t), filepath.Join(t.TempDir(), "doctor.sarif")
	f.env.Getenv = func(string) string { return "" }
	args := []string{"doctor", "--management", strings.Replace(api.URL, "://", "://u:p@", 1), "--all-vhosts", "--observe", "0", "--fail-on", "never", "--sarif", file}
	f.want(f.run(args...), cmdutil.ExitOK)
	if text, err := os.ReadFile(file); !strings.Contains(string(text), `"ruleId": "HF001"`) {
		t.Errorf("%s: %v", text, err)
	}
	f.want(f.run(append(args, "--watch")...), cmdutil.ExitUsage, "none of the others can be")
	if help := f.run("doctor", "--help").out; strings.Contains(help, "sarif") {
		t.Error(help)
	}
}
