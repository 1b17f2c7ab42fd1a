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

// The doctor checks a setup for faults in two steps. Gather, in this file, asks each source of information, such as the
// broker or the database, and collects the answers in [doctor.Facts]. Package doctor then checks those facts without
// further requests. Each source has a probe, and the other gather_* files implement them.

// DefaultObserve is the time between two snapshots of RabbitMQ, whose difference shows stalls and growth. It is longer
// than RabbitMQ's statistics interval of 5 s.
const DefaultObserve = 10 * time.Second

// DefaultTimeout bounds the probe of one source, not counting the time between two snapshots.
const DefaultTimeout = 45 * time.Second

// GatherConfig lists the sources to probe. Each is optional, but one is required.
type GatherConfig struct {
	// Broker is probed unless its URL is empty.
	Broker Config

	// Management is the URL of RabbitMQ's management API with its credentials, or empty; see [ManagementURL].
	// VHost limits the probe to one virtual host. If it is empty, the probe covers all that the user may see.
	Management string
	VHost      string

	Store      StoreConfig // a database with an outbox, an inbox or a failure store
	Prometheus string      // URL
	Manifests  []string    // files that describe a topology
	Service    ServiceConfig

	// Observe is the time between two snapshots of RabbitMQ. Only one is taken if Observe is 0, or if Before supplies
	// the earlier one.
	Observe time.Duration
	Before  *management.Snapshot

	// Timeout bounds each probe of a source. 0 means [DefaultTimeout].
	Timeout time.Duration

	// OldestAges turns on two checks that read messages on RabbitMQ. One browses the oldest message of each parked
	// queue whose age the broker does not report, where that is harmless. The other looks for messages that are
	// redelivered without end.
	OldestAges bool

	// Discover makes Gather find queues by itself. On JetStream, Kafka and SQS, it then examines all queues unless
	// Service names some. On JetStream and Kafka, it also counts dead letters.
	Discover bool

	// KnownQueues are examined if Service names none, and the driver cannot list the queues that have consumers.
	KnownQueues []string

	// Surveys lets repeated calls reuse an answer that costs money. It may be nil.
	Surveys *SurveyMemo

	// Recount also checks the counters of a failure store against its rows, which takes a second for a million.
	Recount bool

	// ExpectFailureStore says that Store is meant for a failure store, even if it has none yet. It then needs no
	// outbox.
	ExpectFailureStore bool

	// FailureStore is a second database, for the failure store. It is set if Store is MySQL, which cannot hold that.
	FailureStore StoreConfig

	// StoreOptional says that Store comes from DATABASE_URL, and so may belong to another program.
	StoreOptional bool

	// Limits are the thresholds of the doctor's checks.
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

	// auxiliary is true if an answer from this source is not enough for Gather to succeed while the others fail.
	auxiliary bool

	// run asks the source. Probes run concurrently, so run does not touch the facts itself: it returns a function that
	// adds its results, which is called after all probes have ended.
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
	facts := &doctor.Facts{Names: doctor.Names{Namespaces: []string{cfg.Broker.Namespace}}, Manifests: manifests, Limits: cfg.Limits}
	if err := runProbes(ctx, probes, facts); err != nil {
		return nil, err
	}
	if facts.RabbitMQ != nil {
		facts.Names.Namespaces = discoverNamespaces(facts.RabbitMQ, cfg.Broker.Namespace)
		cfg.gatherOldestAges(ctx, facts)
		cfg.gatherHistory(ctx, facts)
		cfg.gatherLoops(ctx, facts)
	}
	facts.Now = time.Now()
	return facts, nil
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
	// The facts have room for one outbox, and the later probe wins. That should be the outbox in Store.
	if c.FailureStore.URL != "" {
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

// runProbes runs the probes concurrently, and then fills in f in their order. It fails as [Gather] describes.
func runProbes(ctx context.Context, probes []sourceProbe, f *doctor.Facts) error {
	fills, errs := make([]func(*doctor.Facts), len(probes)), make([]error, len(probes))
	var all sync.WaitGroup
	for i, probe := range probes {
		all.Go(func() { fills[i], errs[i] = probe.run(ctx) })
	}
	all.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	var failed []error
	answered := false
	for i, probe := range probes {
		if errs[i] == nil {
			fills[i](f)
			answered = answered || !probe.auxiliary
			continue
		}
		if errors.Is(errs[i], broker.ErrConfig) {
			return errs[i]
		}
		err := &MissedError{probe, errs[i]}
		failed = append(failed, err)
		f.Blind = append(f.Blind, err.Error())
		f.Missed = append(f.Missed, probe.source)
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
	if advice := e.advice(); advice != "" {
		text += "; " + advice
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

// rabbitMQProbe asks the management API. It takes two snapshots, c.Observe apart, unless statistics are off and a
// second one would show nothing new.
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

// gatherOldestAges adds when the oldest message of each parked queue failed. It runs after the probes, because it needs
// the list of queues and a successful login.
func (c GatherConfig) gatherOldestAges(ctx context.Context, f *doctor.Facts) {
	if !c.OldestAges || f.Service == nil || f.Service.Login != nil {
		return
	}
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return // unlikely, since the login probe has just opened the broker
	}
	defer func() { _ = b.Close() }()
	cache := oldestAgeCache{sifter: b, vhost: f.Service.VHost, asked: true}
	cache.refresh(ctx, f)
	f.Heads = map[doctor.Head]time.Time{}
	for queue, entry := range cache.entries {
		if !entry.failedAt.IsZero() {
			f.Heads[doctor.Head{VHost: cache.vhost, Queue: queue}] = entry.failedAt
		}
	}
}

// gatherHistory fetches the last hour's statistics of the queues and channels for which two snapshots are inconclusive
// ([doctor.Facts.Open]). It stops at the first error, and the checks then report less.
func (c GatherConfig) gatherHistory(ctx context.Context, f *doctor.Facts) {
	client, err := management.New(management.Config{URL: c.Management, VHost: c.VHost})
	if err != nil {
		return // unlikely, since the probe has just used this URL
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

// discoverNamespaces returns the given namespace, followed by those of other services. A namespace is the prefix of the
// names that Holdfast's consumers share. It is recognised by its queue NS.unrouted, together with its exchanges NS and
// NS.return.
func discoverNamespaces(s *management.Snapshot, given string) []string {
	type exchange struct{ vhost, name string }
	exists := map[exchange]bool{}
	for i := range s.Exchanges {
		exists[exchange{s.Exchanges[i].VHost, s.Exchanges[i].Name}] = true
	}
	found := map[string]bool{}
	for i := range s.Queues {
		q := &s.Queues[i]
		ns, isUnrouted := strings.CutSuffix(q.Name, ".unrouted")
		if isUnrouted && exists[exchange{q.VHost, ns}] && exists[exchange{q.VHost, ns + ".return"}] {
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
