package chaos

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/supervise"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
)

const (
	// requestTimeout bounds one request to the broker.
	requestTimeout = 30 * time.Second

	// recoveryTimeout bounds each wait for the broker or the consumers. After a restart, RabbitMQ
	// can keep retries back for three minutes.
	recoveryTimeout = 5 * time.Minute

	// reminderInterval is how often a long wait says why it lasts.
	reminderInterval = 30 * time.Second

	// idlePeriod is how long no handler must have run before the consumers count as idle.
	idlePeriod = 3 * time.Second

	// signalGrace is how long the current fault may continue after Ctrl-C. The final audit then gets as long again.
	// Without a bound, people would send a second signal, which leaves the queues behind.
	signalGrace = 30 * time.Second
)

var (
	errSignal    = errors.New("a signal has ended the faults early")
	errGraceOver = fmt.Errorf("after a signal, the run waits only %v", signalGrace)
)

// run is the state of one call of [Run]. Its goroutines share only the ledger and the endpoint.
type run struct {
	Config
	report   Report
	ledger   *ledger
	fail     context.CancelCauseFunc // aborts the run, as when a child process dies unexpectedly
	cleanups []func() error

	endpoint   atomic.Pointer[brokerEndpoint]
	declaredAt time.Time // when the consumers last declared a queue; RabbitMQ is not killed soon after that

	consumers      []consumer
	stopProducer   func()
	releaseFile    string                // see [childConfig]
	storeServer    *storeServer          // nil without [Config.Serve]
	embeddedBroker *supervise.Supervisor // nil unless the run starts its own broker
	embeddedURLs   chan string           // gets that broker's URL after each of its starts
}

// brokerEndpoint is how the run reaches the broker. It is replaced when the embedded broker restarts on a new port.
type brokerEndpoint struct {
	url     string
	sandbox sandbox
}

// consumer is the run's handle on one consumer process.
type consumer struct {
	*supervise.Supervisor
	proxy *netfault.Proxy // each consumer has its own, so that a network fault hits nobody else
}

// Run causes faults until a limit in cfg is reached, and then accounts for the messages. signalCtx ends
// at Ctrl-C. No further fault begins then, but the run still counts its messages and removes what it has created. Run
// returns an error if it could not begin. Later problems are in the report.
func Run(signalCtx context.Context, cfg Config) (*Report, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	began := time.Now()
	r := &run{Config: cfg, ledger: newLedger(cfg.Serve), report: Report{
		// The name does not come from the seed, because two runs with one seed must not share a queue.
		Seed: cfg.Seed, Name: cfg.Namespace + ".chaos-" + strings.ToLower(cryptorand.Text()[:10]),
		Faults: map[string]Tally{}, Skipped: map[string]string{}, Problems: []string{},
	}}
	ctx, fail := context.WithCancelCause(context.WithoutCancel(signalCtx))
	defer fail(nil)
	r.fail = fail
	// During the setup there is nothing to count yet, so a signal aborts the run. createQueues still finishes first.
	stopAbortingOnSignal := context.AfterFunc(signalCtx, func() { fail(errSignal) })
	if err := r.setUp(ctx); err != nil {
		return nil, errors.Join(err, r.cleanUp())
	}
	stopAbortingOnSignal()
	stopSignalNotice := context.AfterFunc(signalCtx, func() {
		r.Logf("a signal has come: finishing this fault, counting the messages and cleaning up. A second signal leaves the queues behind")
	})
	defer stopSignalNotice()
	err := withGrace(ctx, signalCtx, func(ctx context.Context) error { return r.runFaults(ctx, signalCtx) })
	if !errors.Is(err, context.Cause(ctx)) { // if the run was aborted, the audit reports why
		r.addProblem(err)
	}
	r.report.markUntriedSkipped()
	r.addProblem(r.releaseBlockedKeys())
	r.addProblem(withGrace(ctx, signalCtx, r.audit))
	r.addProblem(r.cleanUp())
	r.report.OK = len(r.report.Problems) == 0
	r.report.Elapsed = seconds(time.Since(began))
	return &r.report, nil
}

func (r *run) addProblem(problem error) {
	if problem != nil {
		r.report.Problems = append(r.report.Problems, problem.Error())
	}
}

func (r *run) sandbox() sandbox { return r.endpoint.Load().sandbox }

func (r *run) setEndpoint(url string) error {
	s, err := newSandbox(url, r.report.Name)
	if err == nil {
		r.endpoint.Store(&brokerEndpoint{url, s})
	}
	return err
}

// withDriver calls do with a new connection to the broker, which bypasses the proxies.
func (r *run) withDriver(ctx context.Context, do func(driver) error) error {
	d, err := r.sandbox().open(ctx, noProxy)
	if err != nil {
		return err
	}
	defer d.Close()
	return do(d)
}
