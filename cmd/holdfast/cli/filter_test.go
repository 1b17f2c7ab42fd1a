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

func TestFilter_verbs_work_on_stored_messages(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		bank, _ := o.storeUsualFailures()
		o.runLine("replay orders odd!=1 --dry-run", cmdutil.ExitOK, "2 stored messages", "odd is present and not 1", "c0000004")
		o.runLine("replay queue:orders odd!=1 --dry-run", cmdutil.ExitOK, "2 stored messages", "odd is present and not 1", "c0000004")
		o.runLine("export group:"+bank[:4]+" --field odd=1", cmdutil.ExitOK, "exported 2 messages", "c0000003")
		o.runLine("discard 1 --yes", cmdutil.ExitUsage, "--why")
		o.runLine("discard orders 'odd>>1' --yes --why x", cmdutil.ExitUsage, "operator")
		o.runLine("discard --filter ' ' --yes --why x", cmdutil.ExitUsage, "empty")
		o.runLine("discard 1 9 --yes --why test", cmdutil.ExitOK, "c0000001", "discarded 1", "message 9 is left out")
		file := filepath.Join(t.TempDir(), "kept")
		o.runOnDatabase("export NOT bank --remove --why test --file "+file, cmdutil.ExitOK, "discarded 1")
		if kept, _ := os.ReadFile(file); strings.Count(string(kept), "\n") != 1 || !strings.Contains(string(kept), "c0000004") {
			t.Errorf("the file has %s", kept)
		}
		o.runOnDatabase("export 2 --remove --why test --file "+file, cmdutil.ExitUsage, "exists")
		o.runLine("replay 2 --why fixed", cmdutil.ExitIncomplete, "start holdfast serve")
		o.serve("orders.parked")
		o.runLine("edit 2 --set-header a=b --dry-run", cmdutil.ExitOK, "+ a: b")
		o.runLine("edit 2 --set-header a=b --why typo", cmdutil.ExitOK, "started by anna")
		o.runLine("replay orders --filter ORD-3 --why fixed", cmdutil.ExitOK, "started by anna")
	})
}

func TestFilter_verbs_work_without_a_store(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, tenant := range []string{"acme", "globex", "initech"} {
		f.park("orders.parked", "of-"+tenant, func(_ *broker.Capture, m *broker.Message) { m.Headers["tenant"] = tenant })
	}
	f.want(f.run("discard", "orders.*", "--yes"), cmdutil.ExitUsage, "name a queue")
	f.want(f.run("discard", "orders", "tenant!=acme -initech", "--yes"), cmdutil.ExitOK, `does not contain "initech"`, "of-globex", "discarded 1")
	f.want(f.run("replay", "orders", "--filter", "-acme"), cmdutil.ExitOK, "of-initech", "replayed 1")
	f.want(f.run("peek", "orders", "--filter", "state:all"), cmdutil.ExitUsage, "needs a failure store")
}

func TestFilter_by_age_says_that_messages_have_no_time(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.Bind(membroker.Exchange, "dead", "orders.dlq")
	m := &broker.Message{Headers: map[string]any{"x-exception-message": "bank down"}}
	if err := f.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "dead"}, m); err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"--since=1h", "--older-than=1h", "--filter=since:1h", "--filter=-before:1h"} {
		f.want(f.run("parked", "--from", "orders.dlq", flag), cmdutil.ExitOK, "1 message that it could not check", "no time of failure")
	}
	f.want(f.run("parked", "--from", "orders.dlq", "--since=1h", "--error=other"), cmdutil.ExitOK, "nothing matches")
}
