package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// consume runs a consumer of orders whose handler does what the body says.
func (f *fake) consume(t *testing.T, handler holdfast.Handler) {
	t.Helper()
	c, err := holdfast.NewConsumer(f, holdfast.ConsumerConfig{Queue: "orders", Handler: handler})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func TestReplay_waits_for_what_becomes_of_each(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(4)
	f.want(f.run("replay", "orders", "--limit", "1", "--wait=10ms"), cmdutil.ExitNoNews,
		"of 1 message: processed 0, failed again for the same reason 0, failed for another reason 0, no news 1")
	fails := errors.New("no such customer")
	f.consume(t, func(_ context.Context, m *holdfast.Message) error {
		if strings.Contains(string(m.Body), "capture-03") {
			return holdfast.Park(fails)
		}
		return nil
	})
	f.want(f.run("replay", "orders", "--wait"), cmdutil.ExitFailedOtherwise, "replayed 3", "of 3 messages: processed 2",
		"failed for another reason 1", "capture-03 failed for another reason: no such customer", "next: holdfast show orders capture-03")
	f.want(f.run("replay", "orders", "--wait", "--output", "json"), cmdutil.ExitFailedAgain,
		`{"type":"fate","id":"capture-03","message_id":"m-capture-03","position":1,"end":"failed_again","queue":"orders"`, `"ends":{"failed_again":1}`)
	f.want(f.run("replay", "orders", "nowhere", "--wait"), cmdutil.ExitFailedAgain, "the target nowhere", "1 message failed again")
	f.parkMany(1)
	f.want(f.run("replay", "orders", "--id", "capture-01", "--wait"), cmdutil.ExitOK, "of 1 message: processed 1")
	f.want(f.run("replay", "orders", "--wait=-1s"), cmdutil.ExitUsage, "--wait must be a duration")
}

func TestReplay_names_the_next_command(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	for _, q := range []string{"it's dead", "bills"} {
		f.DeclareQueue(q)
	}
	f.park("it's dead", "mine")
	f.park("it's dead", "another", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "fail again", ":   holdfast parked --replay-id ", " orders\n")
	f.want(f.run("replay", "bills", "--from", "it's dead"), cmdutil.ExitOK, ` --from $'it\x27s\x20dead' bills`+"\n")
	r := f.run("replay", "orders", "--from", "it's dead")
	if f.want(r, cmdutil.ExitOK, ":   holdfast parked --replay-id ", " orders\n"); strings.Contains(r.errOut, "--from") {
		t.Errorf("its consumer parks what fails again:\n%s", r.errOut)
	}
	f.parkMany(2)
	f.want(f.run("replay", "orders", "--limit", "1", "--to-queue", "orders.dlq"), cmdutil.ExitOK, ":   holdfast parked --replay-id ")
	f.DeclareQueue("bills.parked")
	f.want(f.run("replay", "orders", "--to-queue", "bills"), cmdutil.ExitOK, ":   holdfast parked --replay-id ", " bills\n")
}

// rejectingBroker has a service that rejects each copy at once, with its body as it was.
type rejectingBroker struct{ app.Broker }

func (b rejectingBroker) Sift(ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	return b.Broker.Sift(ctx, queue, o, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		m.Capture, m.DeadLettered, m.Message.Origin.Queue = nil, "rejected", "orders"
		a, err := pick(ctx, m)
		a.Target.Queue = queue
		return a, err
	})
}

func TestReplay_takes_no_old_error_for_a_new_one(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.dlq", "task", func(_ *broker.Capture, m *broker.Message) {
		m.Body = []byte(`{"actor_name":"bill","options":{"retries":1,"traceback":"KeyError: 'vat'"}}`)
	})
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return rejectingBroker{f.Peer()}, nil }
	r := f.run("replay", "orders", "--from", "orders.dlq", "--wait=1ms")
	if f.want(r, cmdutil.ExitFailedAgain, "no new error was recorded", "the cause may be different"); strings.Contains(r.out, "KeyError") {
		t.Errorf("the error from before the replay:\n%s", r.out)
	}
}

// disconnectingBroker loses its connection during a replay.
type disconnectingBroker struct {
	app.Broker
	lost bool
}

func (b *disconnectingBroker) Sift(ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	done, err := b.Broker.Sift(ctx, queue, o, pick)
	if done.Kept == done.Seen {
		return done, err
	}
	b.lost = true
	return done, errors.Join(err, errors.New("the last removals may not have arrived"))
}

func (b *disconnectingBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if b.lost {
		return broker.Depth{}, broker.ErrUnreachable
	}
	return b.Broker.Depth(ctx, queue)
}

func TestReplay_keeps_its_error_when_the_waiting_fails_too(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return &disconnectingBroker{Broker: f.Peer()}, nil
	}
	f.want(f.run("replay", "orders", "--wait=1ms"), cmdutil.ExitUnreachable, "the last removals may not have arrived")
}

// sharedReparkingBroker has a consumer that parks each copy in the shared queue again, and reports that.
type sharedReparkingBroker struct {
	app.Broker
	told func(broker.News)
}

func (b *sharedReparkingBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Watcher = b
	return tools
}

func (b *sharedReparkingBroker) Watch(_ context.Context, _ string, told func(broker.News)) (func(), error) {
	b.told = told
	return func() {}, nil
}

func (b *sharedReparkingBroker) Sift(ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	return b.Broker.Sift(ctx, queue, o, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		a, err := pick(ctx, m)
		if name, ok := a.Stamp[broker.HeaderWatched].(string); ok {
			b.told(broker.News{Copy: name, Queue: "orders", Fate: broker.FatePark.String(), Error: "bank down"})
		}
		return a, err
	})
}

func TestReplay_names_the_shared_queue_of_what_failed_again(t *testing.T) {
	t.Parallel()
	for _, where := range []string{"--shared", "--from=holdfast.parked"} {
		f := newFake(t)
		f.DeleteQueue("orders.parked")
		f.park("holdfast.parked", "capture-01")
		open := f.env.Open
		f.env.Open = func(ctx context.Context, cfg app.Config) (app.Broker, error) {
			b, err := open(ctx, cfg)
			return &sharedReparkingBroker{Broker: b}, err
		}
		f.want(f.run("replay", "orders", where, "--wait"), cmdutil.ExitFailedAgain, "next: holdfast show --shared orders capture-01")
	}
}

func TestReplay_names_a_missing_id_whatever_becomes_of_the_others(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	f.want(f.run("replay", "orders", "--id", "capture-01", "--id", "typo", "--wait=10ms"), cmdutil.ExitIncomplete, "no news 1", "no such message: typo\n")
	f.consume(t, func(context.Context, *holdfast.Message) error { return holdfast.Park(errors.New("no such customer")) })
	f.want(f.run("replay", "orders", "--id", "capture-02", "--id", "typo", "--wait"), cmdutil.ExitFailedOtherwise, "no such message: typo\n")
}
