package chaos

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/simulation/netfault"
	"github.com/holdfast-mq/holdfast/internal/simulation/supervise"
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
	declaredAt time.Time // when the consumers last declared a queue

	consumers      []consumer
	stopProducer   func()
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

// Run causes faults until a limit in cfg is reached, and then accounts for the messages. signal is a context that ends
// at Ctrl-C. No further fault begins then, but the run still counts its messages and removes what it has created. Run
// returns an error if it could not begin. Later problems are in the report.
func Run(signal context.Context, cfg Config) (*Report, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	began := time.Now()
	r := &run{Config: cfg, ledger: newLedger(cfg.Serve), report: Report{
		// The name does not come from the seed, because two runs with one seed must not share a queue.
		Seed: cfg.Seed, Name: cfg.Namespace + ".chaos-" + strings.ToLower(cryptorand.Text()[:10]),
		Faults: map[string]Tally{}, Skipped: map[string]string{}, Problems: []string{},
	}}
	ctx, fail := context.WithCancelCause(context.WithoutCancel(signal))
	defer fail(nil)
	r.fail = fail
	// During the setup there is nothing to count yet, so a signal aborts the run at once.
	stopAbortingOnSignal := context.AfterFunc(signal, func() { fail(errSignal) })
	if err := r.setUp(ctx); err != nil {
		return nil, errors.Join(err, r.cleanUp())
	}
	stopAbortingOnSignal()
	defer context.AfterFunc(signal, func() {
		r.Logf("a signal has come: finishing this fault, counting the messages and cleaning up. A second signal leaves the queues behind")
	})()
	err := withGrace(ctx, signal, func(ctx context.Context) error { return r.runFaults(ctx, signal) })
	if !errors.Is(err, context.Cause(ctx)) { // if the run was aborted, the audit reports why
		r.addProblem(err)
	}
	r.report.markUntriedSkipped()
	r.addProblem(withGrace(ctx, signal, r.audit))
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

func (r *run) setUp(ctx context.Context) (err error) {
	if schemeOf(r.URL) == "embedded" {
		err = r.startEmbedded(ctx)
	} else {
		err = r.setEndpoint(r.URL)
	}
	if err == nil {
		err = r.withDriver(ctx, func(d driver) error { return d.Login(ctx) })
	}
	if err == nil && r.Serve {
		err = r.openStoreServer(ctx)
	}
	if err == nil {
		err = r.createQueues(ctx)
	}
	if err != nil {
		return err
	}
	return r.startChildren(ctx)
}

// createQueues creates the source queue, and attaches to it once as a consumer would, which declares Holdfast's own
// queues. So a missing permission shows before any child process consumes.
func (r *run) createQueues(ctx context.Context) error {
	r.Logf("seed %d; the names of all that this run creates begin with %s", r.Seed, r.report.Name)
	// Ctrl-C must not cut off a request: the broker could still carry it out after the cleanup, and leave a queue behind.
	ctx = context.WithoutCancel(ctx)
	err := r.sandbox().create(ctx, r.Replicas)
	if r.embeddedBroker == nil { // an embedded broker's queues are deleted with its folder
		creationRefused := errors.Is(err, broker.ErrPermission)
		r.onCleanup(func() error { return r.removeQueues(ctx, creationRefused) })
	}
	if err != nil {
		return fmt.Errorf("creating %s: %w", r.sandbox().queue(), err)
	}
	return r.withDriver(ctx, func(d driver) error {
		session, err := d.Open(ctx, broker.Subscription{Queue: r.sandbox().queue(), Rungs: slices.Compact(slices.Clone(policy.Ladder)), Hold: policy.Hold})
		if err != nil {
			return err
		}
		r.report.Broker = session.Capabilities().Broker
		r.declaredAt = time.Now()
		return session.Close(ctx)
	})
}

// removeQueues deletes what the run has created on the broker, and keeps trying for a minute. If the broker refused the
// creation for lack of permission, then a refused deletion is no error.
func (r *run) removeQueues(ctx context.Context, creationRefused bool) error {
	receiptQueue := ""
	if r.storeServer != nil {
		receiptQueue = r.storeServer.receiptQueue
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := r.sandbox().remove(ctx, receiptQueue)
		forbidden := errors.Is(err, broker.ErrPermission)
		if err == nil || forbidden && creationRefused {
			return nil
		}
		if forbidden || sleep(ctx, time.Second) != nil {
			return fmt.Errorf("remove by hand what is left of %s: %w", r.report.Name, err)
		}
	}
}

// startChildren starts the consumers, each behind its own proxy, and serve if the run uses it.
func (r *run) startChildren(ctx context.Context) error {
	for _, name := range []string{"consumer 1", "consumer 2"} {
		proxy, err := netfault.Start(r.dialBroker)
		if err != nil {
			return err
		}
		r.onCleanup(func() error {
			proxy.Close()
			return nil
		})
		proxyAddress, err := proxyNodes(ctx, r.sandbox(), proxy)
		if err != nil {
			return err
		}
		child := &supervise.Supervisor{Name: name, Fail: r.fail, OnLine: func(line []byte) { r.ledger.recordCall(name, line) }, Command: func() *exec.Cmd {
			return r.childCommand([]string{childConfig{r.endpoint.Load().url, r.report.Name, proxyAddress}.envEntry()}, "consumer")
		}}
		r.killOnCleanup(child.Start())
		r.consumers = append(r.consumers, consumer{child, proxy})
	}
	if r.storeServer != nil {
		r.killOnCleanup(r.storeServer.Start())
		stop := background(ctx, r.storeServer.runPlans)
		r.onCleanup(func() error {
			stop()
			r.report.Plans = r.storeServer.plansStarted
			return nil
		})
	}
	return nil
}

// dialBroker connects to the first server that answers. There is always at least one address.
func (r *run) dialBroker(ctx context.Context) (conn net.Conn, err error) {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	for _, address := range r.sandbox().servers() {
		if conn, err = dialer.DialContext(ctx, "tcp", address); err == nil {
			break
		}
	}
	return conn, err
}

// runFaults causes one fault after another, in rounds. Each round has every possible fault once, in random order. A
// signal lets the current fault finish, because messages could not be handled or parked while a fault remains in place.
func (r *run) runFaults(ctx, signal context.Context) error {
	for _, f := range faults {
		if why := r.skipReason(f); why != "" {
			r.report.Skipped[f.name] = why
		}
	}
	r.stopProducer = background(ctx, r.produce)
	defer func() { r.stopProducer() }()
	if err := r.awaitRecovery(ctx); err != nil {
		return err
	}
	rng, began := rand.New(rand.NewPCG(r.Seed, 0)), time.Now()
	var round []fault
	for caused := 0; r.wantsMore(caused, time.Since(began)); round = round[1:] {
		if signal.Err() != nil {
			return errSignal
		}
		if len(round) == 0 {
			round = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return r.report.Skipped[f.name] != "" })
			rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		if len(round) == 0 {
			return errors.New("every fault is skipped, so the run proves nothing")
		}
		name := round[0].name
		if err := r.runFault(ctx, round[0], rng); err != nil {
			return fmt.Errorf("fault %d, %s: %w", caused+1, name, err)
		}
		if r.report.Skipped[name] == "" {
			caused++
			r.Logf("fault %d, %s: work goes on; %d messages so far", caused, name, r.ledger.sent())
		}
	}
	return nil
}

// wantsMore reports whether the run's limits allow another fault. Every run has at least one.
func (r *run) wantsMore(caused int, elapsed time.Duration) bool {
	return caused == 0 || caused != r.Faults && (r.Duration == 0 || elapsed < r.Duration)
}

// runFault causes one fault, and waits until the consumers work again. Faults must not overlap: Holdfast rightly parks
// any message after five deliveries without an outcome, and the run could not tell that from a defect.
func (r *run) runFault(ctx context.Context, f fault, rng *rand.Rand) error {
	if err := sleep(ctx, randomDuration(rng, 200*time.Millisecond, time.Second)); err != nil {
		return err
	}
	err := r.inject(ctx, f, rng)
	if isSkippable(err) {
		r.report.Skipped[f.name] = err.Error()
		return nil
	}
	faultEnded := time.Now()
	if err == nil {
		err = r.awaitRecovery(ctx)
	}
	earlier := r.report.Faults[f.name]
	r.report.Faults[f.name] = Tally{Count: earlier.Count + 1, Recovery: max(earlier.Recovery, seconds(time.Since(faultEnded)))}
	return err
}

// awaitRecovery waits until every consumer has handled a message that was sent after this call began.
func (r *run) awaitRecovery(ctx context.Context) error {
	lastSentID := r.ledger.sent()
	return r.retry(ctx, "see every consumer at work", func() error {
		for _, c := range r.consumers {
			if r.ledger.highestID(c.Name) <= lastSentID {
				return fmt.Errorf("%s has had no new message", c.Name)
			}
		}
		return nil
	})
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
	d, err := r.sandbox().open(ctx, "")
	if err != nil {
		return err
	}
	defer d.Close()
	return do(d)
}

// childCommand returns the command "holdfast chaos ARGS", with these additional environment variables.
func (r *run) childCommand(variables []string, args ...string) *exec.Cmd {
	cmd := exec.Command(r.Program, append([]string{"chaos"}, args...)...)
	cmd.Env = slices.Concat(r.Environ, variables)
	return cmd
}

// tempDir makes a folder that the cleanup removes. An empty parent means the system's temporary folder.
func (r *run) tempDir(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "holdfast-chaos-")
	if err == nil {
		r.onCleanup(func() error { return os.RemoveAll(dir) })
	}
	return dir, err
}

func (r *run) killOnCleanup(child *supervise.Supervisor) {
	r.onCleanup(func() error {
		child.Kill()
		return nil
	})
}

func (r *run) onCleanup(do func() error) { r.cleanups = append(r.cleanups, do) }

// cleanUp runs the cleanups in reverse order. So the consumers are dead before their queues are deleted, and cannot
// declare them again.
func (r *run) cleanUp() (err error) {
	for _, do := range slices.Backward(r.cleanups) {
		err = errors.Join(err, do())
	}
	return err
}
