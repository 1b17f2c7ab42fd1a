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
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/supervise"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// With [Config.Serve], a run also tests "holdfast serve". That server moves parked (finally failed) messages from the
// broker into the failure store. It also carries out plans, which are stored jobs that replay such messages.

// unreachableManagement is a URL for RabbitMQ's management API at which nobody can listen. With a real one, serve would
// browse the first messages of other people's parked queues.
const unreachableManagement = "http://nobody:nothing@127.0.0.1:0"

// planAuthor is the author and reason that the store records for the run's plans.
var planAuthor = failures.Act{By: "holdfast chaos", Why: "a replay succeeds"}

// acceptedRisks would otherwise keep the plans from replaying. Serve cannot read the limits of the run's own queue (see
// unreachableManagement). And on Kafka, later messages of a key pass a parked one, which the ledger allows.
var acceptedRisks = []string{string(queues.UnknownLimits), string(queues.Superseded)}

// storeServer runs holdfast serve on its own store, and makes replay plans as an operator would.
type storeServer struct {
	*supervise.Supervisor
	store          *failures.Store
	receiptQueueID string // identifies the queue in which consumers report the outcomes of replays
	plansStarted   int
	lastNumber     int64 // the store's number for the last message that collect has read
}

// openStoreServer creates a temporary SQLite store and serve's configuration. It does not start serve yet.
func (r *run) openStoreServer(ctx context.Context) error {
	dir, err := r.tempDir("")
	if err != nil {
		return err
	}
	storeURL := app.SQLiteURL(filepath.Join(dir, "store.db"))
	configFile := filepath.Join(dir, "serve.yaml")
	db, err := app.OpenStore(ctx, app.StoreConfig{URL: storeURL})
	if err != nil {
		return err
	}
	r.onCleanup(func() error {
		db.Close()
		return nil
	})
	s := &storeServer{store: failures.New(db)}
	s.Supervisor = &supervise.Supervisor{Name: "serve", Fail: r.fail, OnLine: func([]byte) {}, Command: func() *exec.Cmd {
		return r.childCommand([]string{"HOLDFAST_BROKER=" + r.endpoint.Load().url, "HOLDFAST_STORE=" + storeURL, "HOLDFAST_MANAGEMENT=" + unreachableManagement},
			"serve", "--config", configFile, "--namespace", r.report.Name, "--listen", "127.0.0.1:0", "--console", "off", "--log-level", "error")
	}}
	if err := s.store.Migrate(ctx); err != nil {
		return err
	}
	if s.receiptQueueID, err = s.store.ReceiptQueue(ctx); err != nil { // the store calls its receipt queue a box
		return err
	}
	r.storeServer = s
	return os.WriteFile(configFile, fmt.Appendf(nil, "brokers: {default: {queues: [%q]}}\nlease: 2s\n", r.sandbox().queue()), 0o600)
}

// runPlans starts one replay after another, until ctx ends. The replays are slow, so that faults hit them.
func (s *storeServer) runPlans(ctx context.Context) {
	for sleep(ctx, 500*time.Millisecond) == nil {
		// An error usually means that there is nothing to replay. If no plan ever works, the parked messages count as lost.
		_ = s.startNextPlan(ctx)
	}
}

// startNextPlan starts a replay of the messages that have used up their attempts, unless a plan is still running. It
// first cancels the open plans that do not run, such as one that has stopped itself.
func (s *storeServer) startNextPlan(ctx context.Context) error {
	status, err := s.store.Status(ctx)
	if err != nil {
		return err
	}
	for _, p := range status.Plans {
		if p.Stage.Active() {
			return nil
		}
		err = errors.Join(err, s.store.Plans.Cancel(ctx, p.ID, planAuthor)) // the next plan takes over its messages
	}
	if err != nil {
		return err
	}
	p, err := s.store.Plans.New(ctx, failures.Request{
		Kind: failures.Replay, Filter: "reason:exhausted", Rate: 30, Patience: 2 * time.Second, AcceptRisks: acceptedRisks,
	}, planAuthor)
	if err == nil {
		err = s.store.Plans.Start(ctx, p.ID, planAuthor)
	}
	if err == nil {
		s.plansStarted++
	}
	return err
}

// collect records in l the messages that have reached the store since the last call.
func (s *storeServer) collect(ctx context.Context, l *ledger) error {
	filter := "state:all"
	if s.lastNumber > 0 {
		filter += fmt.Sprintf(" after:%d", s.lastNumber)
	}
	return s.store.Messages.Each(ctx, failures.Filter(filter), func(number int64, m *broker.Stored) error {
		s.lastNumber = number
		l.recordParked(m)
		return nil
	})
}

// checkCounters compares the store's counters with its rows.
func (s *storeServer) checkCounters(ctx context.Context) error {
	differences, err := s.store.Recount(ctx)
	if len(differences) > 0 {
		return fmt.Errorf("the counters of the failure store are wrong: %s", strings.Join(differences, "; "))
	}
	return err
}
