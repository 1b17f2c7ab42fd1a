package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestAQueueThatIsNamedLikeAFilterStaysAQueue(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("number 1 in the store")
	for _, queue := range []string{"1", "queue:mail", "orders.*"} {
		o.DeclareQueue(queue)
		o.DeclareQueue(queue + ".parked")
		o.park(queue+".parked", "on-the-broker", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = queue })
		o.want(o.run("replay", queue, "--yes"), cmdutil.ExitOK, "replayed 1")
		o.wantDepth(queue, 1)
	}
}

func TestTheRouteWinsOverAnEmptyQueueWithTheUsualName(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, queue := range []string{"pay", "pay.dlq", "graveyard"} {
		f.DeclareQueue(queue)
	}
	f.waiting = append(f.waiting, queues.FailureQueue{Name: "graveyard", Role: queues.RoleDead, Evidence: queues.EvidenceRoute, Sources: []string{"pay"}})
	f.park("graveyard", "rejected", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "pay" })
	f.want(f.run("parked", "pay"), cmdutil.ExitOK, "pay: 1 failed", "1  bank down")
	f.want(f.run("discard", "pay", "--dry-run"), cmdutil.ExitOK, "of pay in graveyard")
}

func TestImportReadsTimesThatAnotherToolHasRewritten(t *testing.T) {
	t.Parallel()
	f, other, path := newFake(t), newFake(t), filepath.Join(t.TempDir(), "export.jsonl")
	f.parkMany(1)
	spaced := regexp.MustCompile(`(_at":"[\d-]+)T`).ReplaceAllString(f.run("export", "orders").out, "$1 ")
	if err := os.WriteFile(path, []byte(spaced), 0o600); err != nil {
		t.Fatal(err)
	}
	other.want(other.run("import", path, "--yes"), cmdutil.ExitOK)
	if got, want := other.Messages("orders.parked")[0].Capture.FailedAt, f.Messages("orders.parked")[0].Capture.FailedAt; !got.Equal(want) {
		t.Errorf("it failed at %v, want %v", got, want)
	}
}
