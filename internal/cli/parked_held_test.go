package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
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

func TestParked_says_what_is_held_and_how_to_return_it(t *testing.T) {
	f := newFake(t)
	f.holdOutage("the database is down")
	f.want(f.run("parked", "orders", "--no-store"), cmdutil.ExitOK,
		"orders.hold has 5 held messages: they come back by themselves", "5  the database is down", "may be only samples", "holdfast resume orders\n")
	f.want(f.run("resume", "orders"), cmdutil.ExitOK, "resumed 5")
	if got := f.run("parked", "orders"); strings.Contains(got.errOut, "held") {
		t.Errorf("nothing is held: %s", got.errOut)
	}
}

func TestParked_takes_no_other_error_for_a_sample(t *testing.T) {
	f := newFake(t)
	f.holdOutage("no such customer")
	got := f.run("parked", "orders")
	f.want(got, cmdutil.ExitOK, "5 held messages")
	if strings.Contains(got.errOut, "samples") {
		t.Error(got.errOut)
	}
}

func TestParked_counts_held_messages_that_it_has_not_read(t *testing.T) {
	f := newFake(t)
	f.holdOutage("the database is down")
	f.want(f.run("parked", "orders", "--limit", "2"), cmdutil.ExitOK, "5 held messages", "2  the database is down", "3  (not looked at")
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return unreadableQueueBroker{f.Peer(), "orders.hold"}, nil
	}
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "5 held messages", "5  (not looked at", "may be only samples", "no permission")
}

func TestParked_names_a_backlog_in_which_nothing_has_failed(t *testing.T) {
	f := newFake(t)
	f.publishWork("orders")
	f.want(f.run("parked", "orders", "--no-store"), cmdutil.ExitOK, "orders itself has 1 waiting message")
}
