package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// holdOutage holds five messages, and parks one with this error.
func (f *fake) holdOutage(parkedError string) {
	f.park("orders.parked", "sample", func(c *broker.Capture, _ *broker.Message) { c.Error = parkedError })
	for i := range 5 {
		f.park("orders.hold", fmt.Sprint("held-", i), func(c *broker.Capture, _ *broker.Message) {
			c.Error = "the database is down"
			c.Reason = ""
			c.Lap = 1
		})
	}
}

func TestParked_has_one_block_for_held_and_parked_messages(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("the database is down")
	listed := f.run("parked", "orders", "--no-store")
	want := `orders: 6 failed, ? retrying, 0 waiting

   6  the database is down                              ` + broker.Fingerprint("the database is down") + `
      1h ago; 5 held beyond the default 10m, 1 parked

see one:     holdfast show --no-store orders m-sample
once fixed:  holdfast replay --no-store orders
`
	if listed.out+listed.errOut != want {
		t.Errorf("%s%s", listed.out, listed.errOut)
	}
	f.want(f.runSuggested(listed, "once fixed"), cmdutil.ExitOK)
	f.wantDepth("orders", 6)
	if got := f.run("parked", "orders"); strings.Contains(got.out+got.errOut, "held") {
		t.Errorf("nothing is held: %+v", got)
	}
}

func TestParked_keeps_held_messages_with_another_error_apart(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("no such customer")
	listed := f.run("parked", "orders")
	f.want(listed, cmdutil.ExitOK, "orders: 6 failed", "5  the database is down", "1h ago; held beyond", "1  no such customer", "1h ago; parked\n")
	f.want(f.runSuggested(listed, "see one"), cmdutil.ExitOK, "the database is down\nheld 1h ago")
	f.want(f.runSuggested(listed, "once fixed"), cmdutil.ExitOK)
	f.wantDepth("orders", 5)
	f.want(f.runSuggested(listed, "all groups"), cmdutil.ExitOK)
	f.wantDepth("orders", 6)
}

func TestParked_counts_a_postponed_message_as_retrying(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.park("orders.hold", "postponed", func(c *broker.Capture, _ *broker.Message) {
		c.Error = "not before Monday"
		c.Reason = ""
		c.Attempt = 1
		c.Lap = 1
	})
	f.want(f.run("parked"), cmdutil.ExitOK, "orders: 1 failed, 1 retrying\n  retrying: not before Monday\n\n   1  bank down")
	listed := f.run("parked", "orders")
	f.want(listed, cmdutil.ExitOK, "orders: 1 failed, 1 retrying, 0 waiting\n  retrying: not before Monday\n")
	f.want(f.runSuggested(listed, "once fixed"), cmdutil.ExitOK)
	f.wantDepth("orders.hold", 1)
	f.want(f.runSuggested(listed, "retry now"), cmdutil.ExitOK)
	f.wantDepth("orders", 2)
}

func TestParked_counts_held_messages_that_it_has_not_read(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("the database is down")
	f.want(f.run("parked", "orders", "--limit", "2"), cmdutil.ExitOK, " 6 failed", "3  the database is down", "3 more were not looked at", "holdfast replay --group ")
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return unreadableQueueBroker{f.Peer(), "orders.hold"}, nil
	}
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "orders: at most 6 failed", "not looked at: orders.hold (5 messages)", "no permission")
}

// hiddenHoldBroker can neither count nor read a hold, as on RocketMQ.
type hiddenHoldBroker struct{ *membroker.Broker }

func (b hiddenHoldBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if strings.HasSuffix(queue, ".hold") {
		return broker.Depth{}, broker.ErrUnsupported
	}
	return b.Broker.Depth(ctx, queue)
}

func TestParked_gives_no_all_clear_if_held_messages_cannot_be_counted(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.waiting = slices.Delete(f.waiting, 2, 3)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return hiddenHoldBroker{f.Peer()}, nil }
	const doubt = "the held messages of orders could not be counted"
	got := f.run("parked", "orders")
	f.want(got, cmdutil.ExitOK, "orders: ? failed", doubt, "not everything was read")
	if strings.Contains(got.out, "no failed messages") {
		t.Error(got.out)
	}
	f.parkMany(1)
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "orders: at least 1 failed", doubt)
	f.want(f.run("replay", "orders", "--yes"), cmdutil.ExitOK, "replayed 1", doubt)
}

func TestParked_names_a_backlog_in_which_nothing_has_failed(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.publishWork("orders")
	r := f.run("parked", "orders", "--no-store")
	f.want(r, cmdutil.ExitOK, "1 waiting", "if messages are stuck or missing:  holdfast queue orders\n")
	f.wantNone(r, "health check", "strict order", "namespace")
}
