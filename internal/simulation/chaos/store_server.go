package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/simulation/supervise"
)

// unreachableManagement is an address where nobody can listen. With a real management API, serve would
// browse the heads of other people's parked queues.
const unreachableManagement = "http://nobody:nothing@127.0.0.1:0"

var operator = failures.Act{By: "holdfast chaos", Why: "a replay succeeds"}

// storeServer runs holdfast serve on its own store, and makes replay plans as an operator would.
type storeServer struct {
	*supervise.Supervisor
	store        *failures.Store
	receiptQueue string
	plans        int   // that were started
	lastNumber   int64 // the number of the last message that the ledger has
}

// openStoreServer does not start serve yet.
func (r *run) openStoreServer(ctx context.Context) error {
	dir, err := r.tempDir("")
	if err != nil {
		return err
	}
	url, file := app.SQLiteURL(filepath.Join(dir, "store.db")), filepath.Join(dir, "serve.yaml")
	db, err := app.OpenStore(ctx, app.StoreConfig{URL: url})
	if err != nil {
		return err
	}
	r.onCleanup(func() error {
		db.Close()
		return nil
	})
	k := &storeServer{store: failures.New(db)}
	k.Supervisor = &supervise.Supervisor{Name: "serve", Fail: r.fail, OnLine: func([]byte) {}, Command: func() *exec.Cmd {
		return r.command([]string{"HOLDFAST_BROKER=" + r.endpoint.Load().url, "HOLDFAST_STORE=" + url, "HOLDFAST_MANAGEMENT=" + unreachableManagement},
			"serve", "--config", file, "--namespace", r.report.Name, "--listen", "127.0.0.1:0", "--console", "off", "--log-level", "error")
	}}
	if err := k.store.Migrate(ctx); err != nil {
		return err
	}
	if k.receiptQueue, err = k.store.Box(ctx); err != nil {
		return err
	}
	r.storeServer = k
	return os.WriteFile(file, fmt.Appendf(nil, "brokers: {default: {queues: [%q]}}\nlease: 2s\n", r.sandbox().queue()), 0o600)
}

// runPlans keeps a plan at work, until ctx ends. The plans are slow, so that faults hit them.
func (k *storeServer) runPlans(ctx context.Context) {
	for sleep(ctx, 500*time.Millisecond) == nil {
		_ = k.nextPlan(ctx) // usually nothing waits. If it never works, the bad messages count as lost
	}
}

func (k *storeServer) nextPlan(ctx context.Context) error {
	status, err := k.store.Status(ctx)
	if err != nil {
		return err
	}
	for _, p := range status.Plans {
		if p.Stage.Active() {
			return nil
		}
		err = errors.Join(err, k.store.Plans.Cancel(ctx, p.ID, operator)) // its messages go into the next
	}
	if err != nil {
		return err
	}
	p, err := k.store.Plans.New(ctx, failures.Request{Kind: failures.Replay, Filter: "reason:exhausted", Rate: 30, Patience: 2 * time.Second}, operator)
	if err == nil {
		err = k.store.Plans.Start(ctx, p.ID, operator)
	}
	if err == nil {
		k.plans++
	}
	return err
}

// collect enters the messages that have arrived since the last time.
func (k *storeServer) collect(ctx context.Context, l *ledger) error {
	filter := "state:all"
	if k.lastNumber > 0 {
		filter += fmt.Sprintf(" after:%d", k.lastNumber)
	}
	return k.store.Messages.Each(ctx, failures.Filter(filter), func(number int64, m *broker.Stored) error {
		k.lastNumber = number
		l.recordParked(m)
		return nil
	})
}

// checkCounters compares the store's counters with its rows.
func (k *storeServer) checkCounters(ctx context.Context) error {
	differences, err := k.store.Recount(ctx)
	if len(differences) > 0 {
		return fmt.Errorf("the counters of the failure store are wrong: %s", strings.Join(differences, "; "))
	}
	return err
}
