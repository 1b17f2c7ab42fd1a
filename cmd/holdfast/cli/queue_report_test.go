package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// refusesSurvey is a broker whose user may count a queue, and nothing else.
type refusesSurvey struct{ app.Broker }

func (b refusesSurvey) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Surveyor = b
	return tools
}

func (refusesSurvey) Survey(context.Context, []string) (broker.Survey, error) {
	return broker.Survey{}, fmt.Errorf("%w: it may not describe \x1b[2Jthe group", broker.ErrPermission)
}

func TestQueue_says_why_it_does_not_move(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.want(f.run("queue", "orders"), cmdutil.ExitOK, "no consumer\n", "nothing found; checked: consumers", "holdfast parked orders")
	f.publishWork("orders")
	stopped := f.run("queue", "orders")
	f.want(stopped, cmdutil.ExitOK, "1 waiting\n", "error HF130: nobody consumes the queue, which has 1 message", "to do  Start the service")
	if strings.Contains(stopped.out, "found") {
		t.Error(stopped.out)
	}
	if got := f.run("queue", "orders", "-o", "json"); strings.Count(got.out, "\n") != 1 || got.errOut != "" {
		t.Errorf("JSON has more than the counts: %+v", got)
	}
}

func TestQueue_names_the_brake_if_many_have_failed_and_nobody_consumes(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(20)
	f.publishWork("orders")
	f.want(f.run("queue", "orders"), cmdutil.ExitOK, "which has 1 message, perhaps because the brake has paused", "to do  Messages have failed here")
}

func TestQueue_names_a_pause_as_the_cause_with_its_reason(t *testing.T) {
	o := newStoreFixture(t)
	o.publishWork("orders")
	o.watchOrders(0, 0)
	for _, change := range []queuestate.Change{{Action: queuestate.Pause, Why: "bad deploy", Limits: &queues.Rules{}}, {Action: queuestate.Limit, Rate: 5}} {
		change.By = "anna"
		_, err := o.store.SourceQueues().Steer(t.Context(), watchedOrders, change)
		o.must(err)
	}
	o.wantUnsaid(o.runLine("queue orders", cmdutil.ExitOK, "why paused:   bad deploy", "because anna has paused it"), "Start the service", "error HF130")
}

func TestQueue_prints_the_counts_if_the_doctor_is_refused(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.publishWork("orders")
	open := f.env.Open
	f.env.Open = func(ctx context.Context, cfg app.Config) (app.Broker, error) {
		b, err := open(ctx, cfg)
		return refusesSurvey{b}, err
	}
	got := f.run("queue", "orders")
	f.want(got, cmdutil.ExitOK, "1 waiting\nnot checked: ", "it may not describe")
	if strings.Contains(got.out, "found") || strings.Contains(got.out, "\x1b") {
		t.Errorf("%q", got.out)
	}
}

func TestQueue_trusts_stored_findings_only_while_serve_runs(t *testing.T) {
	o := newStoreFixture(t)
	rejected := incident.ShortFinding{ID: "HF011", Severity: "warning", Subject: `queue "orders"`, Summary: "RabbitMQ has deleted them"}
	seen := incident.Queue{Source: watchedOrders, Consumers: 1, Findings: []incident.ShortFinding{rejected}}
	o.must(o.store.SourceQueues().Record(t.Context(), incident.Survey{Queues: []incident.Queue{seen}}))

	report, err := storebackend.Local(o.store, nil, nil).Sources.Report(t.Context(), watchedOrders)
	if err != nil || report.Worst() == nil || report.Worst().Summary != rejected.Summary || len(report.NotChecked) == 0 {
		t.Errorf("%+v, %v", report, err)
	}
	o.wantUnsaid(o.runLine("queue orders", cmdutil.ExitOK, "no serve is running"), "HF011")
	o.wantUnsaid(o.runLine("queue orders -o json", cmdutil.ExitOK), "HF011", "no serve")
}

func TestQueue_through_a_console_says_what_it_was_not_shown(t *testing.T) {
	o := newConsoleFixture(t)
	o.watchOrders(1, 0)
	for user, gap := range map[string]string{"rita": "the doctor has not examined this broker yet", "otto": "a consumer may be stuck: the console shows them only to users who may see all queues"} {
		o.vars["HOLDFAST_ACTOR"] = user
		o.wantUnsaid(o.runLine("queue orders", cmdutil.ExitOK, "not checked: ", gap), "found;")
	}
}

// withGroups is a broker whose queues are named TOPIC/GROUP.
type withGroups struct {
	app.Broker
	sources []string
}

func (b withGroups) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Sources = func(context.Context) ([]string, error) { return b.sources, nil }
	return tools
}

func TestQueue_shows_the_queues_of_a_group(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	sources := []string{"bills/shop", "users/mail", "users/shop"}
	for _, queue := range sources {
		f.DeclareQueue(queue)
		f.DeclareQueue(queue + ".parked")
	}
	f.env.Getenv = func(name string) string { return map[string]string{"HOLDFAST_BROKER": "nats://127.0.0.1:1"}[name] }
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return withGroups{f.Peer(), sources}, nil }
	got := f.run("queue", "shop")
	f.want(got, cmdutil.ExitOK, "bills/shop: 0 failed", "users/shop: 0 failed")
	if strings.Contains(got.out, "users/mail") {
		t.Error(got.out)
	}
}

func TestQueue_calls_an_unknown_flag_a_flag(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("queue", "orders", "--wrong", "x"), cmdutil.ExitUsage, "unknown flag: --wrong")
	f.want(f.run("queue", "puase", "orders", "--why", "x"), cmdutil.ExitUsage, "no such command")
}

func TestQueue_asks_the_management_API_of_its_flag(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	var asked string
	f.env.ListRabbitMQ = func(_ context.Context, _ app.Broker, management, _, _ string) ([]queues.FailureQueue, error) {
		asked = management
		return f.waiting, nil
	}
	f.want(f.run("queue", "orders", "--management", "http://127.0.0.1:1", "-o", "json"), cmdutil.ExitOK, "orders")
	if !strings.Contains(asked, "127.0.0.1:1") {
		t.Errorf("it asked %q", asked)
	}
}
