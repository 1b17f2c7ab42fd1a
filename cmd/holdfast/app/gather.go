package app

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/topology"
)

// The doctor works in two steps. Gather, in this file, asks each source of information, such as the broker or the
// database, and collects the answers in [doctor.Facts]. Package doctor then checks those facts without further
// requests. Each source has a probe, and the other gather_* files implement them.

// DefaultObserve is the time between two snapshots of RabbitMQ, whose difference shows stalls and growth. It is longer
// than RabbitMQ's statistics interval of 5 s.
const DefaultObserve = flow.WatchTime

// DefaultTimeout bounds the probe of one source, not counting the time between two snapshots.
const DefaultTimeout = 45 * time.Second

// GatherConfig lists the sources to probe. It must name at least one.
type GatherConfig struct {
	// Broker is probed unless its URL is empty.
	Broker Config

	// Management is the URL of RabbitMQ's management API with its credentials, or empty; see [ManagementURL].
	// VHost limits the probe to one virtual host. If it is empty, the probe covers all that the user may see.
	Management string
	VHost      string

	Store      StoreConfig   // a database with an outbox, an inbox or a failure store
	Prometheus string        // URL
	Manifests  []string      // files that describe a topology
	Service    ServiceConfig // the service whose queues and login are checked

	// Observe is how long the queues are watched, which on RabbitMQ is the time between two snapshots. Only one is taken
	// if Observe is 0, or if Before supplies the earlier one.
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

	// Surveys lets repeated calls reuse the driver's status report on SQS, which charges for each request, and
	// compare their samples with the last ones. It may be nil.
	Surveys *SurveyMemo

	// ParkedAges lets repeated calls on SQS and Pub/Sub seldom read the parked queues for their age. It may be nil.
	ParkedAges *ParkedAgeMemo

	// Recount also checks the counters of a failure store against its rows, which takes a second for a million.
	Recount bool

	// ExpectFailureStore says that Store is meant for a failure store, even if it has none yet. It then needs no
	// outbox.
	ExpectFailureStore bool

	// FailureStore is a second database, which has the failure store. It is set if Store is MySQL, which cannot hold
	// those.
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

	// auxiliary is true if this source alone is not enough: Gather fails if all the other probes do, even if this one
	// succeeds.
	auxiliary bool

	// run asks the source. [Gather] runs the probes concurrently, so run does not touch the facts itself: it returns a
	// function that adds its results, which Gather calls after all probes have ended.
	run func(context.Context) (fill func(*doctor.Facts), err error)
}

// Gather probes all sources concurrently. If one does not answer, the facts list it in Missed, and say why in Blind.
// Gather fails if no source answers, and then wraps the error of each. It fails with [broker.ErrConfig] if the request
// can never work.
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
	if facts.RabbitMQ != nil { // these steps need the list of queues that a probe has fetched
		facts.Names.Namespaces = withOtherServicesNamespaces(facts.RabbitMQ, cfg.Broker.Namespace)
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
		if TraitsOf(c.Broker.URL).ManagementAPI {
			all = append(all, c.loginProbe()) // RabbitMQ's other facts come from its management API
		} else {
			all = append(all, c.brokerProbe())
		}
	}
	// Both databases may have an outbox, but the facts keep only that of the later probe. So Store comes second.
	if c.FailureStore.URL != "" {
		all = append(all, c.failureStoreProbe())
	}
	if c.Store.URL != "" {
		all = append(all, c.optionalIfFromDatabaseURL(c.databaseProbe()))
	}
	if c.Prometheus != "" {
		all = append(all, c.prometheusProbe())
	}
	return all
}

// runProbes runs the probes concurrently, and then fills in facts in their order. It fails as [Gather] describes.
func runProbes(ctx context.Context, probes []sourceProbe, facts *doctor.Facts) error {
	fills := make([]func(*doctor.Facts), len(probes))
	errs := make([]error, len(probes))
	var probing sync.WaitGroup
	for i, probe := range probes {
		probing.Go(func() { fills[i], errs[i] = probe.run(ctx) })
	}
	probing.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	var failed []error
	answered := false
	for i, probe := range probes {
		if errs[i] == nil {
			fills[i](facts)
			answered = answered || !probe.auxiliary
			continue
		}
		if errors.Is(errs[i], broker.ErrConfig) {
			return errs[i]
		}
		err := &MissedError{probe: probe, err: errs[i]}
		failed = append(failed, err)
		facts.Blind = append(facts.Blind, err.Error())
		facts.Missed = append(facts.Missed, probe.source)
	}
	if !answered && len(failed) > 0 {
		return errors.Join(failed...)
	}
	return nil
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

// prometheusProbe asks a Prometheus what it has loaded and what it scrapes.
func (c GatherConfig) prometheusProbe() sourceProbe {
	return sourceProbe{source: doctor.SourcePrometheus, name: "the Prometheus at " + address.Of(c.Prometheus, "an address that cannot be read"), run: func(ctx context.Context) (func(*doctor.Facts), error) {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		facts, err := doctor.LookAtPrometheus(ctx, c.Prometheus)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		return func(f *doctor.Facts) { f.Prometheus = facts }, nil
	}}
}

// CheckReachable runs each probe in turn, and returns an error for each source that does not answer or refuses the
// login.
func CheckReachable(ctx context.Context, c GatherConfig) (problems error) {
	var facts doctor.Facts
	for _, probe := range c.withDefaults().probes() {
		if fill, err := probe.run(ctx); err != nil {
			problems = errors.Join(problems, &MissedError{probe: probe, err: err})
		} else {
			fill(&facts)
		}
	}
	if facts.Service != nil {
		return errors.Join(problems, facts.Service.Login) // the login's probe records a refusal there, and does not fail
	}
	return problems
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
	isCertificateError := errors.As(e.err, new(*tls.CertificateVerificationError))
	switch source := e.probe.source; {
	case errors.Is(e.err, context.DeadlineExceeded):
		return "it may only be slow: give it more time with --timeout"
	case source == doctor.SourceRabbitMQ && refused:
		return "give --management a user who may look"
	case source == doctor.SourceRabbitMQ && errors.Is(e.err, broker.ErrMissing), isCertificateError:
		return "" // these errors say enough by themselves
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

// classifyTimeout turns a timeout into [broker.ErrUnreachable].
func classifyTimeout(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, broker.ErrUnreachable) {
		return fmt.Errorf("%w: no answer in time: %w", broker.ErrUnreachable, context.DeadlineExceeded)
	}
	return err
}

// GatherTarget is one call of [Gather] in a run of the doctor, which makes one for each broker.
type GatherTarget struct {
	GatherConfig
	Name string // goes before its findings, unless it is empty
	Err  error  // why the broker cannot be examined; usually nil
}

var errUnknownURL = errors.New("its url is empty, or names a variable or a file that this command does not have")

// ConfiguredTargets returns a target for each broker in serve's configuration file, so that the doctor checks what
// serve uses. base has the sources from flags and variables, and is always the first target. givenAPI is the management
// API that a variable names, if any.
//
// It fails only if the file cannot be read at all. Other mistakes are ignored, because the file may name secrets that
// only serve has.
func ConfiguredTargets(ctx context.Context, base GatherConfig, givenAPI string, file *settings.File) ([]GatherTarget, error) {
	content, err := settings.Load(file.Name)
	if err != nil {
		return nil, err
	}
	var c ServeConfig
	if err := c.Read(file, content); errors.Is(err, settings.ErrSyntax) || errors.Is(err, settings.ErrEmpty) {
		return nil, err
	}
	all := []GatherTarget{{GatherConfig: base}}
	if len(c.Brokers) == 0 {
		return all, nil
	}
	c.PrimaryBroker().Management = cmp.Or(c.PrimaryBroker().Management, givenAPI)
	var usable []*ServedBroker
	for _, b := range c.Brokers {
		if err := b.completeForDoctor(base.Broker); err != nil {
			all = append(all, GatherTarget{Name: b.Name, Err: err})
			continue
		}
		usable = append(usable, b)
	}
	c.Brokers = usable
	if err := c.FindVirtualHosts(ctx, base.Timeout); err != nil {
		all = append(all, GatherTarget{Err: fmt.Errorf("other virtual hosts: %w", err)})
	}
	// If the file has base's own broker too, that entry is merged into the first target, which stays without a name. A
	// name would change the text of its findings, so a saved baseline of known findings would no longer match them.
	baseIndex := slices.IndexFunc(c.Brokers, func(b *ServedBroker) bool {
		if b.Config.URL == base.Broker.URL {
			return true
		}
		return base.Broker.URL == "" && b == c.PrimaryBroker()
	})
	for i, b := range c.Brokers {
		if i == baseIndex {
			all[0].GatherConfig = base.forBroker(b)
			continue
		}
		all = append(all, GatherTarget{Name: b.Name, GatherConfig: base.withoutSources().forBroker(b)})
	}
	return all, nil
}

// completeForDoctor fills in what the file's entry leaves to flags and variables, which are in given.
func (b *ServedBroker) completeForDoctor(given Config) (err error) {
	if b.Name == DefaultBroker {
		b.Config.URL = cmp.Or(b.Config.URL, given.URL)
	}
	if b.Config.URL == "" || b.Config.URL == invalidURL {
		return errUnknownURL
	}
	b.Config.Namespace = cmp.Or(b.Config.Namespace, given.Namespace)
	b.Config.SharedParked = b.Config.SharedParked || given.SharedParked
	b.Management, err = ManagementURL(b.Management, b.Config.URL)
	return errors.Join(err, b.splitPatterns())
}

// withoutSources drops the sources that belong to no broker, so that they are probed only once.
func (c GatherConfig) withoutSources() GatherConfig {
	c.Store = StoreConfig{}
	c.Prometheus = ""
	c.Manifests = nil
	c.Service = ServiceConfig{}
	return c
}

// forBroker returns c with b as its broker.
func (c GatherConfig) forBroker(b *ServedBroker) GatherConfig {
	c.Broker = b.Config
	c.Management = b.Management
	c.VHost = VHostOf(b.Config.URL)
	c.KnownQueues = b.Surveyed() // the work queues of its entry; none on RabbitMQ
	return c
}

// HasSources reports whether there is anything to probe.
func (c GatherConfig) HasSources() bool { return len(c.probes())+len(c.Manifests) > 0 }
