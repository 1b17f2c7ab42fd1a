package cli

import (
	"context"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// hiddenMessageBroker counts a message that it does not show, as a FIFO queue of SQS may.
type hiddenMessageBroker struct{ app.Broker }

func (b hiddenMessageBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	depth.Messages++
	return depth, err
}

func TestExport_to_stdout_says_that_it_missed_messages(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return hiddenMessageBroker{f.Peer()}, nil }
	f.want(f.run("export", "orders"), cmdutil.ExitIncomplete, "exported 2", "1 message that had been counted could not be found")
}

func TestExport_discards_no_stored_message_without_its_file(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	dir := t.TempDir()
	o.runLine("export number:4 --remove --yes --why test --file "+dir, cmdutil.ExitUsage, "exists")
	o.runLine("export number:4 --file "+dir+"/kept", cmdutil.ExitOK, "1 message")
}
