package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

var watchedOrders = incident.Source{Broker: "main", Queue: "orders"}

func (o *storeFixture) watchOrders(consumers, held int64) {
	o.t.Helper()
	seen := incident.Queue{Source: watchedOrders, Ready: 1, Consumers: consumers, Held: held}
	o.must(o.store.SourceQueues().Record(o.t.Context(), incident.Survey{Queues: []incident.Queue{seen}}))
}

func TestResume_and_queue_resume_lead_to_each_other(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.holdOutage("down")
		o.watchOrders(0, 5)
		for _, change := range []queuestate.Change{
			{Action: queuestate.Pause, By: "ben", Limits: &queues.Rules{}},
			{Action: queuestate.Limit, By: "ben", Rate: 2},
		} {
			_, err := o.store.SourceQueues().Steer(t.Context(), watchedOrders, change)
			o.must(err)
		}
		r := o.runLine("resume orders --limit 1 -o json", cmdutil.ExitOK, "paused by ben", "limited to 2 a second", "no consumer of orders")
		o.runLine(o.suggestedCommand(r, "queue limit"), cmdutil.ExitIncomplete, "the setting is saved")
		unpaused := o.runLine(o.suggestedCommand(r, "queue resume")+" -o json", cmdutil.ExitOK, "5 held messages", "no consumer of orders")
		o.wantUnsaid(o.runLine(o.suggestedCommand(unpaused, "resume"), cmdutil.ExitOK, "resumed 4"), "paused by", "limited", "end the hold")
		for line := range strings.Lines(r.out + unpaused.out) {
			if !json.Valid([]byte(line)) {
				t.Errorf("not JSON: %s", line)
			}
		}
	})
}

func TestResume_names_what_replicas_report(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.holdOutage("down")
		o.watchOrders(1, 0)
		o.runLine("resume orders", cmdutil.ExitOK, "no consumer reports to serve")
		reports := func(c report.Consumer) {
			o.must(o.store.SourceQueues().SaveReplicas(t.Context(), []queuestate.Replica{{Source: watchedOrders, Consumer: c, At: time.Now()}}, true))
		}
		reports(report.Consumer{Instance: "a", Condition: "well"})
		if r := o.runLine("resume orders", cmdutil.ExitOK); r.errOut != "" {
			t.Errorf("nothing stops the queue, but it says %s", r.errOut)
		}
		reports(report.Consumer{Instance: "a", Condition: "braked", BrakedBy: "5b0c"})
		reports(report.Consumer{Instance: "b", Condition: "outage"})
		reports(report.Consumer{Instance: "c", Condition: "paused"})
		o.runLine("resume orders", cmdutil.ExitOK, "holdfast queue pass-brake orders", "outage in 1 of 3", "own program in 1 of 3")
	})
}

func TestResume_says_when_it_could_not_look(t *testing.T) {
	o := newStoreFixture(t)
	o.holdOutage("down")
	o.runLine("resume orders", cmdutil.ExitOK, "cannot tell whether orders is paused", "serve watches no such queue")
	o.watchOrders(1, incident.Unknown)
	o.runLine("queue resume orders", cmdutil.ExitOK, "may have held messages", "no consumer reports")
	o.vars["HOLDFAST_STORE"] += ".gone"
	o.runLine("resume orders", cmdutil.ExitOK, "cannot tell whether orders is paused")
	delete(o.vars, "HOLDFAST_STORE")
	o.runLine("resume orders", cmdutil.ExitOK, "cannot tell", "HOLDFAST_STORE", "holdfast queue resume orders", "no consumer of orders")
}

func TestQueue_finds_the_file_of_a_serve_that_only_watches(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("holdfast-data", 0o700); err != nil {
		t.Fatal(err)
	}
	o := storeFixtureAt(t, "holdfast-data/watch.db")
	o.watchOrders(1, 0)
	delete(o.vars, "HOLDFAST_STORE")
	o.runLine("queue", cmdutil.ExitOK, "orders")
	o.runLine("groups", cmdutil.ExitUsage, "which failure store?") // it has none, although the broker may
}
