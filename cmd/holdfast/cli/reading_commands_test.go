package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestOnlyACommandThatSendsWarnsOfDuplicates(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return nil, broker.ErrUnknown }
	for line, sends := range map[string]bool{
		"parked": false, "peek orders": false, "show orders #1": false, "queue orders": false, "export orders": false, "replay orders --dry-run": false,
		"replay orders": true, "resume orders": true,
	} {
		got := f.run(strings.Fields(line)...)
		if strings.Contains(got.errOut, "may duplicate") != sends || strings.Contains(got.errOut, "only reads") == sends {
			t.Errorf("%s: %s", line, got.errOut)
		}
	}
}

func TestQueue_with_a_name_shows_that_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	for _, output := range []string{"text", "json"} {
		if short, long := f.run("queue", "orders", "-o", output), f.run("queue", "show", "orders", "-o", output); short != long || short.code != cmdutil.ExitOK {
			t.Errorf("%+v differs from %+v", short, long)
		}
	}
	f.DeclareQueue("pause")
	f.want(f.run("queue", "pause"), cmdutil.ExitUsage, "queue pause")
	f.want(f.run("queue", "list"), cmdutil.ExitUsage, "for the state of all queues: holdfast queue\n")
	f.want(f.run("queue", "puase", "orders"), cmdutil.ExitUsage, "did you mean holdfast queue pause?")
	f.want(f.run("queue", "amqp://u:secret@h/"), cmdutil.ExitUsage)
	if got := f.run("status", "orders"); strings.Contains(got.errOut, "all queues") {
		t.Error(got.errOut)
	}
}
