package cli

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func (o *storeFixture) configure(text string) {
	o.vars["HOLDFAST_CONFIG"] = filepath.Join(o.t.TempDir(), "serve.yaml")
	o.must(os.WriteFile(o.vars["HOLDFAST_CONFIG"], []byte(text), 0o600))
}

func TestConfiguration_hides_values_in_every_command(t *testing.T) {
	o := newStoreFixture(t)
	for _, id := range []string{"a", "b"} {
		o.park("orders.parked", id, func(c *broker.Capture, m *broker.Message) {
			c.Error = "no account for Lovelace"
			m.Body = []byte(`{"name":"Lovelace","n":1}`)
			m.Headers["buyer"] = "Lovelace"
		})
	}
	check := func(lines ...string) {
		for _, config := range []string{"hide: {fields: [name], headers: [buyer]}", "sensitive_keys: ['queue:orders']", "hide: {feilds: [name]}"} {
			o.configure(config)
			for _, line := range lines {
				r := o.run(strings.Fields(line)...)
				if text := r.out + r.errOut; strings.Contains(strings.ToLower(text), "lovelace") || r.code == cmdutil.ExitUsage {
					t.Errorf("%s: %s prints\n%s", config, line, text)
				}
			}
			o.runLine("peek orders", cmdutil.ExitOK, "(hidden)")
		}
		whole := base64.StdEncoding.EncodeToString([]byte(`{"name":"Lovelace","n":1}`))
		o.configure("hide: {fields: [name]}")
		o.runLine("export orders", cmdutil.ExitOK, whole, "in the clear")
		o.configure("sensitive_keys: ['queue:orders']")
		o.runLine("export orders", cmdutil.ExitOK, whole, "match sensitive_keys")
	}
	check("peek orders", "peek orders -o json", "peek orders -o csv", "peek orders --columns body.name,header.buyer", "show orders a", "show orders a --body",
		"show orders a -o json", "parked orders", "parked orders -o json", "parked orders -o csv", "discard orders --filter body.name=L* --dry-run",
		"replay orders --set body.n=2 --dry-run", "edit orders a --set body.n=2 --dry-run")
	o.configure("hide: {fields: [name]}")
	o.runLine("replay orders --dry-run -o json", cmdutil.ExitOK, `"error":"no account for (hidden)"`)
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(t.Context()))
	check("peek orders", "show 1", "show 1 --body", "show 1 -o json")
	o.runLine("export number:1", cmdutil.ExitOK, "match sensitive_keys")
}

func TestJSON_of_a_whole_message_warns_of_its_credentials(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.parked", "plain")
	o.wantUnsaid(o.runLine("peek orders -o json", cmdutil.ExitOK), "in the clear")
	o.park("orders.parked", "a", func(_ *broker.Capture, m *broker.Message) { m.Body = []byte(`{"dsn":"db://shop:hunter@db"}`) })
	o.runLine("peek orders -o json", cmdutil.ExitOK, "in the clear")
	o.runLine("show orders a -o json", cmdutil.ExitOK, "in the clear")
}

// It is not parallel, because the registries are those of the process.
func TestConfiguration_gives_each_broker_its_registry(t *testing.T) {
	t.Parallel()
	o := storeFixtureAt(t, filepath.Join(t.TempDir(), "store.db"))
	registries := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		field := strings.Split(r.URL.Path, "/")[1]
		fmt.Fprintf(w, `{"schema":%q}`, `{"type":"record","name":"R","fields":[{"name":"`+field+`","type":"string"}]}`)
	}))
	defer registries.Close()
	o.configure(fmt.Sprintf("hide: {fields: [iban]}\nbrokers:\n  shop: {url: 'amqp://h/', schema_registry: %s/city}\n"+
		"  bank: {url: 'amqp://b/', schema_registry: %[1]s/iban}\n  hr: {url: 'amqp://c/', schema_registry: {env: UNSET}}", registries.URL))
	body := []byte("\x00\x00\x00\x00\x01\x08Oslo")
	for _, name := range []string{"shop", "bank", "hr"} {
		in, err := o.store.Intake(t.Context(), name, "dead")
		o.must(err)
		o.must(in.Keep(t.Context(), []*broker.Stored{{Queue: "dead", Message: &broker.Message{Body: body}}}))
	}
	o.must(o.store.CatchUp(t.Context()))
	o.runLine("show 1", cmdutil.ExitOK, `"city"`, "Oslo")
	o.runLine("show 2 --body", cmdutil.ExitOK, `{"iban":"(hidden)"}`)
	o.runLine("show 3", cmdutil.ExitOK, `schema_registry of the broker "hr"`)
	o.park("orders.parked", "a", func(_ *broker.Capture, m *broker.Message) { m.Body = body })
	o.runLine("peek orders", cmdutil.ExitOK, `"city"`)
}

func TestConfiguration_keeps_secrets_from_try(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.parked", "a", func(*broker.Capture, *broker.Message) {})
	o.configure("sensitive_keys: ['queue:orders']")
	service := newRecordingService(t, "never")
	o.runLine("try orders --http "+service.URL, cmdutil.ExitIncomplete, "left out 1 message")
	if got := service.take(); got != "" {
		t.Errorf("the service gets %s", got)
	}
}
