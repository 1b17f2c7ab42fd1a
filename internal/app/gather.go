package app

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/topology"
)

// DefaultObserve is the time between two snapshots of a broker, which show stalls and growth. It is longer than
// RabbitMQ's statistics interval of 5 s.
const DefaultObserve = 10 * time.Second

// DefaultTimeout bounds the probe of one source, not counting the time between two snapshots.
const DefaultTimeout = 45 * time.Second

// GatherConfig lists the sources to probe. Each is optional, but one is required.
type GatherConfig struct {
	// Broker has no URL where no broker is asked.
	Broker Config

	// Management is the URL of RabbitMQ's management API with its credentials; see [ManagementURL]. Empty is none.
	// VHost limits the probe to one virtual host; empty is all that the user may see.
	Management string
	VHost      string

	Store      StoreConfig
	Prometheus string   // URL
	Manifests  []string // files
	Service    ServiceConfig

	// Observe is the time between two snapshots of RabbitMQ. Only one is taken if it is 0, or if Before has an earlier
	// one.
	Observe time.Duration
	Before  *management.Snapshot

	// Timeout bounds each probe of a source. 0 means [DefaultTimeout].
	Timeout time.Duration

	// OldestAges also browses the oldest message of each parked queue whose age the broker does not report, unless that
	// counts as a delivery. It also looks for messages that go round.
	OldestAges bool

	// Discover also looks for dead letters on JetStream and Kafka, and examines all queues there and on SQS if Service names none.
	Discover bool

	// KnownQueues are examined if Service names none, and the driver cannot list any.
	KnownQueues []string

	// Surveys may be nil.
	Surveys *SurveyMemo

	// Recount also counts the rows of a failure store, which takes a second for a million.
	Recount bool

	// ExpectFailureStore says that the database is meant for a failure store, even if it has none yet.
	ExpectFailureStore bool

	// FailureStore is the database of the failure store, if Store is one that cannot have it.
	FailureStore StoreConfig

	// StoreOptional says that only DATABASE_URL names the database, so it may have nothing to do with Holdfast.
	StoreOptional bool

	Limits doctor.Limits

	// Open and OpenStore are [Open] and [OpenStore] when nil.
	Open      func(context.Context, Config) (Broker, error)
	OpenStore func(context.Context, StoreConfig) (Store, error)
}

func (c GatherConfig) withDefaults() GatherConfig {
	c.Broker.Management = c.Management
	if c.Broker.Namespace == "" {
		c.Broker.Namespace = DefaultNamespace
	}
	if c.Broker.Name == "" {
		c.Broker.Name = "holdfast doctor"
	}
	if c.Timeout == 0 {
		c.Timeout = DefaultTimeout
	}
	if c.Open == nil {
		c.Open = Open
	}
	if c.OpenStore == nil {
		c.OpenStore = OpenStore
	}
	return c
}

// sourceProbe gathers the facts of one source.
type sourceProbe struct {
	source doctor.Source
	name   string // for people

	// auxiliary is true if an answer from this source alone does not count as success.
	auxiliary bool

	// run probes the source, and returns a function that adds the results to the facts.
	run func(context.Context) (fill func(*doctor.Facts), err error)
}

// Gather probes all sources concurrently. A source that does not answer is named in [doctor.Facts.Blind] and Missed.
// Gather fails if no source answers, wrapping the error of each, or with [broker.ErrConfig] if the request can never
// work.
func Gather(ctx context.Context, cfg GatherConfig) (*doctor.Facts, error) {
	cfg = cfg.withDefaults()
	manifests, err := readManifests(cfg.Manifests)
	if err != nil {
		return nil, err
	}
	probes := cfg.probes()
	if len(probes)+len(manifests) == 0 {
		return nil, fmt.Errorf("%w: there is nothing to look at: name a broker, a management API, a database, a Prometheus or manifests", broker.ErrConfig)
	}
	f := &doctor.Facts{Names: doctor.Names{Namespaces: []string{cfg.Broker.Namespace}}, Manifests: manifests, Limits: cfg.Limits}
	if err := runProbes(ctx, probes, f); err != nil {
		return nil, err
	}
	if f.RabbitMQ != nil {
		f.Names.Namespaces = discoverNamespaces(f.RabbitMQ, cfg.Broker.Namespace)
		cfg.gatherOldestAges(ctx, f)
		cfg.gatherHistory(ctx, f)
		cfg.gatherLoops(ctx, f)
	}
	f.Now = time.Now()
	return f, nil
}

// probes returns a probe for each configured source.
func (c GatherConfig) probes() []sourceProbe {
	var all []sourceProbe
	if c.Management != "" {
		all = append(all, c.rabbitMQProbe())
	}
	if c.Broker.URL != "" {
		if _, isRabbit := parseAMQP(c.Broker.URL); isRabbit {
			all = append(all, c.loginProbe())
		} else {
			all = append(all, c.brokerProbe())
		}
	}
	if c.FailureStore.URL != "" { // first, because the facts keep the last outbox
		all = append(all, c.failureStoreProbe())
	}
	if c.Store.URL != "" {
		all = append(all, c.optionalIfGuessed(c.databaseProbe()))
	}
	if c.Prometheus != "" {
		all = append(all, c.prometheusProbe())
	}
	return all
}

// runProbes runs the probes concurrently, and fills in f in their order.
func runProbes(ctx context.Context, probes []sourceProbe, f *doctor.Facts) error {
	fills, errs := make([]func(*doctor.Facts), len(probes)), make([]error, len(probes))
	var all sync.WaitGroup
	for i, l := range probes {
		all.Go(func() { fills[i], errs[i] = l.run(ctx) })
	}
	all.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	var failed []error
	answered := false
	for i, l := range probes {
		if errs[i] == nil {
			fills[i](f)
			answered = answered || !l.auxiliary
			continue
		}
		if errors.Is(errs[i], broker.ErrConfig) {
			return errs[i]
		}
		err := &MissedError{l, errs[i]}
		failed = append(failed, err)
		f.Blind = append(f.Blind, err.Error())
		f.Missed = append(f.Missed, l.source)
	}
	if !answered && len(failed) > 0 {
		return errors.Join(failed...)
	}
	return nil
}

// MissedError reports a source that did not answer. Its text is one line, and says what to do.
type MissedError struct {
	probe sourceProbe
	err   error
}

// Error implements error.
func (e *MissedError) Error() string {
	text := fmt.Sprintf("%s: %v", e.probe.name, e.err)
	if todo := e.advice(); todo != "" {
		text += "; " + todo
	}
	return text
}

// Unwrap returns what the source's client says.
func (e *MissedError) Unwrap() error { return e.err }

// advice suggests a remedy, which the client's own error cannot know.
func (e *MissedError) advice() string {
	refused := errors.Is(e.err, broker.ErrCredentials) || errors.Is(e.err, broker.ErrPermission)
	switch source := e.probe.source; {
	case errors.Is(e.err, context.DeadlineExceeded):
		return "it may only be slow: give it more time with --timeout"
	case source == doctor.SourceRabbitMQ && refused:
		return "give --management a user who may look"
	case source == doctor.SourceRabbitMQ && errors.Is(e.err, broker.ErrMissing), errors.As(e.err, new(*tls.CertificateVerificationError)):
		return "" // it says so itself
	case source == doctor.SourceRabbitMQ:
		return "check the address in --management, and that the plugin is enabled (rabbitmq-plugins enable rabbitmq_management)"
	case source == doctor.SourceStore:
		return "check --store, and that the database is up"
	case source == doctor.SourcePrometheus:
		return "check --prometheus, and that it is up"
	case refused:
		return "check the credentials in --broker"
	default:
		return "check --broker, and that it is up"
	}
}

// rabbitMQProbe takes two snapshots, unless statistics are off and a second one would show nothing.
func (c GatherConfig) rabbitMQProbe() sourceProbe {
	return sourceProbe{source: doctor.SourceRabbitMQ, name: "RabbitMQ", run: func(ctx context.Context) (func(*doctor.Facts), error) {
		client, err := management.New(management.Config{URL: c.Management, VHost: c.VHost})
		if err != nil {
			return nil, err
		}
		last, err := c.snapshot(ctx, client)
		if err != nil {
			return nil, err
		}
		before := c.Before
		if before == nil && c.Observe > 0 && !last.Overview.StatsOff && wait.Sleep(ctx, c.Observe) {
			first := last
			if last, err = c.snapshot(ctx, client); err != nil {
				return nil, err // the first snapshot says nothing about a broker that has just gone down
			}
			before = first
		}
		return func(f *doctor.Facts) {
			f.RabbitMQ = last
			f.Before = before
		}, nil
	}}
}

func (c GatherConfig) snapshot(ctx context.Context, client *management.Client) (*management.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	s, err := client.Snapshot(ctx)
	return s, classifyTimeout(ctx, err)
}

// classifyTimeout turns a timeout into [broker.ErrUnreachable].
func classifyTimeout(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: no answer in time: %w", broker.ErrUnreachable, context.DeadlineExceeded)
	}
	return err
}

// gatherOldestAges runs after the probes, because it needs the list of queues and a successful login.
func (c GatherConfig) gatherOldestAges(ctx context.Context, f *doctor.Facts) {
	if !c.OldestAges || f.Service == nil || f.Service.Login != nil {
		return
	}
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return // the login has just said the same
	}
	defer func() { _ = b.Close() }()
	h := oldestAgeCache{sifter: b, vhost: f.Service.VHost, asked: true}
	h.refresh(ctx, f)
	f.Heads = map[doctor.Head]time.Time{}
	for queue, head := range h.entries {
		if !head.failedAt.IsZero() {
			f.Heads[doctor.Head{VHost: h.vhost, Queue: queue}] = head.failedAt
		}
	}
}

// gatherHistory fetches past statistics where two snapshots are inconclusive. Without them, the checks report less.
func (c GatherConfig) gatherHistory(ctx context.Context, f *doctor.Facts) {
	client, err := management.New(management.Config{URL: c.Management, VHost: c.VHost})
	if err != nil {
		return // it has just been asked
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	f.Past = map[string][]management.Minute{}
	for _, path := range f.Open() {
		if f.Past[path], err = client.Past(ctx, path); err != nil {
			return
		}
	}
}

// brokerProbe asks a broker that is not RabbitMQ through its driver.
func (c GatherConfig) brokerProbe() sourceProbe {
	return sourceProbe{source: doctor.SourceBroker, name: "the broker", run: c.Surveys.around(c.Broker.URL, c.pingBroker, func(ctx context.Context) (func(*doctor.Facts), error) {
		if err := c.Broker.checkExists(); err != nil {
			return nil, err
		}
		b, err := c.Open(ctx, c.Broker)
		if err != nil {
			return nil, err
		}
		defer func() { _ = b.Close() }()
		s, ok := b.(broker.Surveyor)
		if !ok {
			return nil, fmt.Errorf("%w: this driver cannot examine its broker", broker.ErrUnsupported)
		}
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		names, gap := c.surveyedQueues(ctx, b)
		survey, err := s.Survey(ctx, names)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		drained := drainedParkedQueues(ctx, b, &survey)
		c.countDeadLetters(ctx, b, &survey)
		return func(f *doctor.Facts) {
			f.Broker = &doctor.BrokerFacts{Product: survey.Product, Survey: survey, Drained: drained}
			if gap != "" {
				f.Blind = append(f.Blind, "the queues of "+survey.Product+": "+gap)
			}
		}, nil
	})}
}

// discoverNamespaces returns the given namespace and those of other services, recognised by their exchanges ns and
// ns.return.
func discoverNamespaces(s *management.Snapshot, given string) []string {
	type exchange struct{ vhost, name string }
	there := map[exchange]bool{}
	for i := range s.Exchanges {
		there[exchange{s.Exchanges[i].VHost, s.Exchanges[i].Name}] = true
	}
	found := map[string]bool{}
	for i := range s.Queues {
		q := &s.Queues[i]
		ns, isUnrouted := strings.CutSuffix(q.Name, ".unrouted")
		if isUnrouted && there[exchange{q.VHost, ns}] && there[exchange{q.VHost, ns + ".return"}] {
			found[ns] = true
		}
	}
	delete(found, given)
	all := []string{given}
	for ns := range found {
		all = append(all, ns)
	}
	slices.Sort(all[1:])
	return all
}

func readManifests(files []string) ([]topology.Manifest, error) {
	var all []topology.Manifest
	var errs []error
	for _, file := range files {
		content, err := inputfile.Text(file, inputfile.Document)
		if err != nil {
			errs = append(errs, fmt.Errorf("%w: --manifest: %w", broker.ErrConfig, err))
			continue
		}
		m, err := topology.Parse(content)
		if err != nil {
			errs = append(errs, fmt.Errorf("%w: %s: %w", broker.ErrConfig, file, err))
			continue
		}
		all = append(all, m)
	}
	return all, errors.Join(errs...)
}
