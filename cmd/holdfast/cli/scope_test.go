package cli

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

func TestScope_lists_name_a_queue_that_serve_does_not_take(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine("messages queue:mail", cmdutil.ExitOK, "Nothing matches in the store.")
		scan := `{"queues":[{"queue":"mail.dlq","messages":3}]}`
		o.must(o.store.Memos.Set(t.Context(), failures.Memo{Kind: storememo.Untaken, Key: "main", Value: scan, Until: time.Now().Add(time.Hour)}))
		for _, list := range []string{"messages", "groups"} {
			o.runLine(list+" queue:mail", cmdutil.ExitOK, "but not everything was read", "mail.dlq")
			o.runLine(list+" -o csv", cmdutil.ExitOK, "INCOMPLETE: this leaves out 3 failed messages")
		}
	})
}

func TestScope_lists_do_not_call_messages_failed_because_of_the_name_of_their_queue(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		scan := `{"queues":[{"queue":"mail.dlq","messages":3},{"queue":"payment.failed","messages":9,"mayBeLive":true}]}`
		o.must(o.store.Memos.Set(t.Context(), failures.Memo{Kind: storememo.Untaken, Key: "main", Value: scan, Until: time.Now().Add(time.Hour)}))
		o.runLine("groups", cmdutil.ExitOK, "leaves out 3 failed messages", "leaves out 9 messages in queues whose names suggest failures")
	})
}

func TestScope_the_doctor_asks_the_console_if_it_has_no_broker(t *testing.T) {
	o := newConsoleFixture(t)
	delete(o.vars, "HOLDFAST_BROKER")
	o.wantUnsaid(o.runLine("doctor", cmdutil.ExitIncomplete, "asking the console", "nothing was read"), "this machine")
}

// countingBroker counts each browse as a delivery, as SQS does.
type countingBroker struct {
	app.Broker
	limit optional.Count
}

func (countingBroker) Traits() broker.Traits { return broker.Traits{Billed: true} }

func (b countingBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	depth.Charge = "it counts"
	facts := readcost.Facts{Counting: readcost.AlwaysCounts, CountsAttempts: true, Effect: depth.Charge, Limit: b.limit}
	depth.ReadCost = readcost.Fixed(facts)
	return depth, err
}

func TestScope_on_SQS_only_a_harmful_browse_needs_consent(t *testing.T) {
	t.Parallel()
	for limit, code := range map[optional.Count]int{{}: cmdutil.ExitOK, optional.Counted(5): cmdutil.ExitUsage} {
		f := newFake(t)
		f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
			return countingBroker{Broker: f.Peer(), limit: limit}, nil
		}
		f.park("orders.dlq", "dead")
		f.sendPlain("work")
		f.want(f.run("peek", "--from", "orders.dlq", "--broker", "sqs://eu-west-1"), code)
		f.want(f.run("peek", "--from", "work", "--broker", "sqs://eu-west-1"), cmdutil.ExitUsage, "--allow-side-effects")
	}
}

func TestScope_parked_suggests_a_field_that_may_have_the_error(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	m := &broker.Message{Body: []byte(`{"Exception":"System.Exception: no stock","Message":"{}"}`)}
	if err := f.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, m); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("parked", "orders.dlq"), cmdutil.ExitOK, "--error-header body.Exception")
}
