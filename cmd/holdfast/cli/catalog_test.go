package cli

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestAnEmptyParkedQueueHidesNoDeadLetters(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.dlq", "from-before")
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "orders: 1 failed", "1  bank down", "holdfast replay orders\n")
	f.want(f.run("peek", "orders"), cmdutil.ExitOK, "1 of 1 shown")
	f.want(f.run("show", "orders", "from-before"), cmdutil.ExitOK, "bank down")
	f.want(f.run("discard", "orders", "--yes"), cmdutil.ExitIncomplete, "leaves out 1 dead letter in orders.dlq")
	f.wantDepth("orders.dlq", 1)
}

func TestANameAloneLetsNoCommandTakeLiveWork(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("payment")
	f.sendPlain("payment.failed")
	for _, name := range []string{"payment", "payment.failed"} {
		for _, verb := range []string{"discard", "replay --to-queue orders", "export --remove --file " + filepath.Join(t.TempDir(), "out")} {
			f.want(f.run(append(strings.Fields(verb), name, "--yes")...), cmdutil.ExitIncomplete, "live work", "--from payment.failed")
			f.wantDepth("payment.failed", 1)
		}
	}
	f.want(f.run("discard", "--from", "payment.failed", "--yes"), cmdutil.ExitOK, "discarded 1")
}

func TestACommandListsTheQueuesOnceAtTheBrokersHost(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"parked", "parked orders", "replay orders"} {
		f := newFake(t)
		var asked []string
		f.env.ListRabbitMQ = func(_ context.Context, _ app.Broker, management, _, _ string) ([]queues.FailureQueue, error) {
			asked = append(asked, management)
			return f.waiting, nil
		}
		f.want(f.run(strings.Fields(line)...), cmdutil.ExitOK)
		if !slices.Equal(asked, []string{"http://u:secret@h:15672"}) {
			t.Errorf("%s asked %q", line, asked)
		}
	}
}
