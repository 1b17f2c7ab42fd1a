package cli

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// startCopy starts what serve --webhook runs, and directs the commands to its console. The returned function reads the
// parked messages.
func (o *storeFixture) startCopy() (read func()) {
	o.t.Helper()
	ctx, quiet := o.t.Context(), slog.New(slog.DiscardHandler)
	server, err := failures.NewServer(o.store, failures.ServerConfig{Logger: quiet})
	o.must(err)
	db, err := app.OpenStore(ctx, app.StoreConfig{URL: "sqlite:" + filepath.Join(o.t.TempDir(), "copy.db")})
	o.must(err)
	o.t.Cleanup(db.Close)
	find := func(context.Context) ([]failures.MirrorSource, error) {
		return []failures.MirrorSource{{Queue: "orders.parked", Parked: true, Messages: 1}}, nil
	}
	mirror, copies, err := server.NewMirror(ctx, db, failures.MirrorConfig{Broker: "main", Driver: o.Broker, Find: find, Logger: quiet, Folder: o.env.StateFolder})
	o.must(err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(ctx) })
	running.Go(func() { _ = mirror.Run(ctx) })
	o.t.Cleanup(running.Wait)
	pages, err := console.Handler(console.Config{Store: copies, Mirror: mirror})
	o.must(err)
	web := httptest.NewServer(pages)
	o.t.Cleanup(web.Close)
	o.vars["HOLDFAST_STORE"] = web.URL
	delete(o.vars, "HOLDFAST_BROKER")
	o.waitUntil("store status", "holdfast serve last reported")
	return func() {
		o.must(mirror.Refresh())
		testenv.Eventually(o.t, time.Minute, "the end of the read", func() bool { return !mirror.Status().Reading })
	}
}

func TestACopyOfServeReusesNoNumberAndOffersNoUndo(t *testing.T) {
	o := newStoreFixture(t)
	for _, id := range []string{"a", "b", "c"} {
		o.parkPayment(id)
	}
	readOld := o.startCopy()
	readOld()
	o.wantUnsaid(o.runLine("discard 1 --yes --why x", cmdutil.ExitOK, "plan 1"), "undo")

	readNew := o.startCopy() // as at a reload, the earlier copy still runs
	readNew()
	o.run("discard", "2", "--yes", "--why", "x")
	o.wantDepth("orders.parked", 2)
	o.runLine("show 2", cmdutil.ExitIncomplete, "no such message")

	o.parkPayment("d")
	readOld()
	readNew()
	o.runLine("show 6", cmdutil.ExitIncomplete, "no such message")
	o.runLine("discard --filter cents --dry-run", cmdutil.ExitOK, "would discard 3 ")
	o.runLine("discard 7 --yes --why x", cmdutil.ExitOK, "plan 2")
	o.wantDepth("orders.parked", 2)

	o.runLine("edit 4 --set body.cents=0 --yes --why x", cmdutil.ExitOK)
	o.waitUntil("plan show 3", o.env.StateFolder)
}

func TestAPlanToAnUncheckedQueueNeedsAYes(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("one", "two")
	rules := func(context.Context, string) failures.QueueRules { return failures.QueueRules{Unknown: "no API"} }
	server, err := failures.NewServer(o.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: o.Broker, Rules: rules}}})
	o.must(err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(t.Context()) })
	t.Cleanup(running.Wait)
	o.waitUntil("store status", "holdfast serve last reported")

	const risk = "cannot tell whether the broker deletes"
	o.runLine("plan new number:1 --why x", cmdutil.ExitOK)
	o.waitUntil("plan show 1", risk)
	o.runLine("plan start 1", cmdutil.ExitUsage, risk, "--yes")
	o.runLine("replay 2 --why x", cmdutil.ExitUsage, risk, "--yes")
	o.wantDepth("orders", 0)
	o.runLine("plan start 1 --accept-risk unknown-limits", cmdutil.ExitOK)
	testenv.Eventually(t, time.Minute, "the first is sent", func() bool { return len(o.Messages("orders")) == 1 })
	o.run("plan", "cancel", "1") // its trial would keep the next plan waiting
	o.runLine("replay 2 --why x --yes", cmdutil.ExitOK, risk)
	testenv.Eventually(t, time.Minute, "the second is sent", func() bool { return len(o.Messages("orders")) == 2 })
}

func TestRemote_an_export_that_lacks_hidden_values_fails(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeFailures("plain")
	o.storeCard()
	file := filepath.Join(t.TempDir(), "orders.jsonl")
	for _, line := range []string{"export queue:orders", "export orders", "export 2 --file " + file} {
		if r := o.runLine(line, cmdutil.ExitIncomplete, "nothing was exported", "--without-hidden"); r.out != "" {
			t.Errorf("%s has written %s", line, r.out)
		}
	}
	o.runLine("export 1 --file "+file, cmdutil.ExitOK, "exported 1 message")
	o.runLine("export queue:orders --without-hidden", cmdutil.ExitOK, "exported 2 messages", "left hidden values out of 1 message")
}

func TestAnExportThatCannotLeaveOutHiddenValuesIsRefused(t *testing.T) {
	o := newStoreFixture(t)
	o.storeCard()
	for _, line := range []string{"export queue:orders", "export orders", "export orders --no-store"} {
		if r := o.runLine(line+" --without-hidden", cmdutil.ExitUsage, "nothing was exported"); r.out != "" {
			t.Errorf("%s has written %s", line, r.out)
		}
	}
}
