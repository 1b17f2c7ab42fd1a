package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func (f *fake) addBareDeadLetter(headers map[string]any) {
	f.t.Helper()
	if err := f.Publish(f.t.Context(), broker.Target{Queue: "orders.dlq"}, &broker.Message{ID: "m", Headers: headers}); err != nil {
		f.t.Fatal(err)
	}
}

func TestReplay_warns_that_letters_of_a_shared_queue_may_be_another_services(t *testing.T) {
	t.Parallel()
	const warning = "also gets the dead letters of shipping"
	replay := strings.Fields("replay --from orders.dlq --to-queue orders")
	f := newFake(t)
	f.addBareDeadLetter(nil)
	f.waiting[1].Sources = []string{"orders"}
	if r := f.run(append(replay, "--dry-run")...); r.code != cmdutil.ExitOK || strings.Contains(r.errOut, "also gets") {
		t.Errorf("a queue with one source: %+v", r)
	}
	f.waiting[1].Sources = []string{"orders", "shipping"}
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "if they failed in orders:")
	f.want(f.run(append(replay, "--dry-run")...), cmdutil.ExitOK, warning)
	f.want(f.run(replay...), cmdutil.ExitOK, warning)
}

func TestShow_hides_credential_headers_without_a_configuration(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.addBareDeadLetter(map[string]any{"Authorization": "Bearer secret", "tenant": "acme"})
	f.want(f.run("show", "orders.dlq", "m"), cmdutil.ExitOK, "Authorization: (hidden)", "tenant: acme")
}

func TestExport_explains_a_group_that_matches_nothing(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.addBareDeadLetter(map[string]any{"Why": "no address"})
	f.want(f.run("export", "orders.dlq", "--group", "083aa90d5556"), cmdutil.ExitOK, "--error-header")
}
