package app

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

func TestPrintedConfigKeepsTheHeaderSettings(t *testing.T) {
	want := dlqformat.Custom{Error: []string{"why", "a: #b"}, Origin: []string{"came-from"}, Counter: []string{"tries"}, Remove: []string{"stale"}}
	twice := new(formats.Formats).WithHeaders(want).WithHeaders(want) // a flag and a file may name the same header
	text := new(ServedBroker).serveConfig(&lookupResult{drainable: []string{"orders.dlq"}}, true, twice.Headers)
	name := filepath.Join(t.TempDir(), "serve.yaml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := ConfigIn(&settings.File{Name: name, Getenv: os.Getenv}).Headers; !reflect.DeepEqual(got, want) {
		t.Errorf("serve reads %+v, want %+v, from:\n%s", got, want, text)
	}
}

func TestPrintedConfigWatchesHoldfastsOwnConsumers(t *testing.T) {
	served := &ServedBroker{Config: Config{Namespace: "holdfast"}}
	for _, whole := range []bool{false, true} {
		text := served.serveConfig(&lookupResult{workQueues: []string{"orders"}, drainable: []string{"mail.dlq"}}, whole, dlqformat.Custom{})
		b := readServeConfig(t, text).PrimaryBroker()
		if b.namesAsWorkQueue("orders") == whole || b.watchesByPattern("shop/new.queue") != whole || !containsQueue(b.DeadLetters, "mail.dlq") {
			t.Errorf("for the whole broker: %v\n%s", whole, text)
		}
	}
}
