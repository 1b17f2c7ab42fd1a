package cli

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// parkHalfDone runs a consumer whose first call fails after its commit, until that message is parked. It returns a
// function that waits until the work has run again, to its end.
func (o *storeFixture) parkHalfDone() (awaitCompletion func()) {
	t := o.t
	tables, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "service.db")})
	o.must(err)
	t.Cleanup(tables.Close)
	o.must(tables.Migrate(t.Context()))
	var begun, completed atomic.Int64
	o.consume(t, func(ctx context.Context, m *holdfast.Message) error {
		var result inbox.Result
		err := tables.WithInbox(ctx, func(tx store.InboxTx) (err error) {
			result, err = inbox.Once(ctx, tx, "billing", inbox.Of(m), func(context.Context) error { return nil })
			return err
		})
		switch {
		case err != nil || result.Outcome == inbox.Duplicate:
			return err
		case begun.Add(1) == 1:
			return errors.New("the second half has failed")
		}
		completed.Add(1)
		return nil
	})
	o.must(o.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{ID: "order-1", Body: []byte("{}")}))
	testenv.Eventually(t, time.Minute, "it is parked", func() bool { return len(o.Messages("orders.parked")) == 1 })
	return func() {
		t.Helper()
		testenv.Eventually(t, time.Minute, "it has run again", func() bool { return completed.Load() == 1 })
	}
}

func TestHalfDone_runs_again_as_its_error_says(t *testing.T) {
	t.Run("on the broker", func(t *testing.T) {
		o := newStoreFixture(t)
		awaitCompletion := o.parkHalfDone()
		if listed := o.runLine("parked orders", cmdutil.ExitOK, "possibly half done", "work is complete"); strings.Contains(listed.out+listed.errOut, "holdfast replay") {
			t.Errorf("it advises a replay: %+v", listed)
		}
		shown := o.runLine("show orders order-1", cmdutil.ExitOK, "repeats the part", "the second half has failed")
		o.runLine(o.suggestedCommand(shown, "edit --set-header")+" --yes", cmdutil.ExitOK)
		awaitCompletion()
	})
	t.Run("many at once", func(t *testing.T) {
		o := newStoreFixture(t)
		awaitCompletion := o.parkHalfDone()
		o.runLine("replay orders --error 'possibly half done' --set header.x-run-again=1 --yes", cmdutil.ExitOK)
		awaitCompletion()
	})
	t.Run("in a failure store", func(t *testing.T) {
		inBothForms(t, func(t *testing.T, o *storeFixture) {
			awaitCompletion := o.parkHalfDone()
			o.serve("orders.parked")
			o.waitUntil("groups", "work is complete")
			o.runLine(o.suggestedCommand(o.runLine("show 1", cmdutil.ExitOK), "edit --set-header")+" --yes", cmdutil.ExitOK)
			awaitCompletion()
		})
	})
}
