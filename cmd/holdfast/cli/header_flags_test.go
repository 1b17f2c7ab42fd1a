package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// withInvoice has one dead letter of a service that does not use Holdfast.
func withInvoice(t *testing.T, headers map[string]any) *fake {
	t.Helper()
	f := newFake(t)
	f.DeclareQueue("invoices")
	f.DeclareQueue("invoices.dlq")
	f.Bind(membroker.Exchange, "invoices.dlq", "invoices.dlq")
	if err := f.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "invoices.dlq"}, &broker.Message{Body: []byte("{}"), Headers: headers}); err != nil {
		t.Fatal(err)
	}
	return f
}

// Not parallel: the names apply to the whole process.
func TestOwnHeaders(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "serve.yaml")
	if err := os.WriteFile(file, []byte("headers: {error: [own-why], origin: [own-queue], counter: [own-tries]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for flags, env := range map[string]map[string]string{
		"--error-header own-why --origin-header own-queue --counter-header own-tries": {},
		"--yes": {"HOLDFAST_ERROR_HEADER": "other, own-why", "HOLDFAST_ORIGIN_HEADER": "own-queue", "HOLDFAST_COUNTER_HEADER": "own-tries"},
		"":      {"HOLDFAST_CONFIG": file},
	} {
		f := withInvoice(t, map[string]any{"own-why": "no VAT rate", "own-queue": "invoices", "own-tries": 2, "own-lock": "1", "tenant": "acme"})
		env["HOLDFAST_BROKER"] = f.env.Getenv("HOLDFAST_BROKER")
		f.env.Getenv = func(name string) string { return env[name] }
		f.want(f.run(strings.Fields("parked invoices "+flags)...), cmdutil.ExitOK, "no VAT rate", "--counter-header own-tries")
		f.want(f.run(strings.Fields("replay invoices.dlq --yes --remove-header own-lock "+flags)...), cmdutil.ExitOK)
		got := f.run("show", "--from", "invoices", "#1")
		f.want(got, cmdutil.ExitOK, "tenant")
		for _, name := range []string{"own-why", "own-tries", "own-lock"} {
			if strings.Contains(got.out, name) {
				t.Errorf("the copy has %s", name)
			}
		}
		f.want(f.run("replay", "invoices", "--remove-header", broker.HeaderPart), cmdutil.ExitUsage, "a header of Holdfast")
	}
}

func TestQueueCommands_accept_either_name(t *testing.T) {
	t.Parallel()
	for line, left := range map[string]int{
		"parked Q": 1, "peek Q": 1, "peek --from invoices.dlq": 1, "show Q #1": 1, "export Q": 1,
		"replay Q": 0, "discard Q": 0, "edit Q #1 --set-header a=b": 0,
	} {
		for _, name := range []string{"invoices", "invoices.dlq"} {
			f := withInvoice(t, map[string]any{"x-error": "no VAT rate", "x-original-queue": "invoices"})
			got := f.run(strings.Fields(strings.Replace(line, "Q", name, 1) + " --yes")...)
			f.want(got, cmdutil.ExitOK, strings.Repeat("no VAT rate", left))
			f.wantDepth("invoices.dlq", left)
		}
	}
	f := newFake(t)
	f.parkMany(1)
	f.want(f.run("peek", "orders.parked"), cmdutil.ExitOK, "bank down")
	f.DeclareQueue("payment.failed") // a work queue
	f.want(f.run("discard", "payment.failed", "--yes"), cmdutil.ExitUsage, "payment.failed.parked")
}
