package app

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file has the probes that ask a broker through its driver: the survey of its queues, and the check of a service's
// login.

// brokerProbe asks a broker that is not RabbitMQ for a survey: its driver's status report about the broker and some
// queues.
func (c GatherConfig) brokerProbe() sourceProbe {
	return sourceProbe{source: doctor.SourceBroker, name: "the broker", run: c.Surveys.reusingResult(c.Broker.URL, c.pingBroker, c.surveyBroker)}
}

func (c GatherConfig) surveyBroker(ctx context.Context) (fill func(*doctor.Facts), err error) {
	if err := c.Broker.checkExists(); err != nil { // opening an embedded broker would create its folder
		return nil, err
	}
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return nil, err
	}
	defer func() { _ = b.Close() }()
	surveyor := b.Tools().Surveyor
	if surveyor == nil {
		return nil, fmt.Errorf("%w: this driver cannot examine its broker", broker.ErrUnsupported)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout+c.Observe)
	defer cancel()
	names, whyIncomplete := c.surveyedQueues(ctx, b)
	survey, err := surveyor.Survey(ctx, names)
	if err != nil {
		return nil, classifyTimeout(ctx, err)
	}
	drained := drainedParkedQueues(ctx, b, &survey)
	c.countDeadLetters(ctx, b, &survey)
	c.noteUnreadStreams(ctx, b, &survey)
	ages := c.ParkedAges.ages(ctx, b, &survey, drained)
	watches := c.watchQueuesWithWork(ctx, b, &survey)
	return func(f *doctor.Facts) {
		f.Broker = &doctor.BrokerFacts{Product: survey.Product, Survey: survey, Watches: watches, Drained: drained, ParkedCopyAges: ages}
		if whyIncomplete != "" {
			f.Blind = append(f.Blind, "the queues of "+survey.Product+": "+whyIncomplete)
		}
	}, nil
}

// watchQueuesWithWork watches the queues in which the survey has found messages. A monitor takes one sample at each poll,
// and compares it with the last ones.
func (c GatherConfig) watchQueuesWithWork(ctx context.Context, b Broker, survey *broker.Survey) map[string]flow.Watch {
	var names []string
	for i := range survey.Sources {
		s := &survey.Sources[i]
		// Only a sample shows the records behind an open transaction, and the messages that a client gives up at once.
		mayHideWork := s.Consumers != 0 && resolve.HasTopics(b)
		if s.Err == nil && (s.Ready+s.Unsettled+s.Copies+s.BehindKey > 0 || mayHideWork) {
			names = append(names, s.Queue)
		}
	}
	watches := flow.Watcher{Sample: samplerOf(b), For: c.Observe}.Watch(ctx, names)
	if c.Surveys != nil {
		c.Surveys.addEarlierSamples(watches)
	}
	return watches
}

// addEarlierSamples puts the samples of the last polls before each watch, and keeps the result for the next. It goes back
// just far enough to last as long as a command's watch, because frequent polls would otherwise never show a standstill.
func (m *SurveyMemo) addEarlierSamples(watches map[string]flow.Watch) {
	earlier := m.samples
	m.samples = map[string][]flow.Sample{}
	for queue, watch := range watches {
		if len(watch.Samples) == 0 {
			continue
		}
		kept := earlier[queue]
		for len(kept) > 1 && watch.Last().TakenAt.Sub(kept[1].TakenAt) >= flow.WatchTime {
			kept = kept[1:]
		}
		watch.Samples = slices.Concat(kept, watch.Samples)
		watches[queue], m.samples[queue] = watch, watch.Samples
	}
}

// surveyedQueues returns the queues to examine: those that Service names, or else those that the driver or the
// configuration knows. whyIncomplete tells people why some may be missing, or is empty.
func (c GatherConfig) surveyedQueues(ctx context.Context, b Broker) (names []string, whyIncomplete string) {
	const advice = "name them with --queue"
	if len(c.Service.Queues) > 0 {
		names, err := resolve.WithGroups(ctx, b, c.Service.Queues)
		if err != nil {
			return names, err.Error()
		}
		return names, ""
	}
	// Some drivers list just the queues that have consumers (sources), some list all queues, and the rest list none.
	tools := b.Tools()
	listsSources := tools.Sources != nil
	if !listsSources && len(c.KnownQueues) > 0 {
		return c.KnownQueues, "only those that the configuration names were examined"
	}
	if tools.QueueNames != nil && !listsSources && c.Discover {
		return workQueues(ctx, tools)
	}
	if !listsSources || !c.Discover {
		return nil, advice
	}
	names, err := tools.Sources(ctx)
	names = slices.DeleteFunc(names, isNamedForDeadLetters) // a consumer of dead letters is not a service
	switch {
	case err != nil:
		return names, err.Error() + "; " + advice
	case len(names) == 0:
		return nil, "this user sees no consumer; " + advice
	}
	return names, ""
}

// workQueues lists all queues of a broker such as SQS, and leaves out the parked and dead-letter queues among them.
func workQueues(ctx context.Context, tools broker.Tools) (names []string, whyIncomplete string) {
	names, err := tools.QueueNames(ctx)
	if err != nil {
		return nil, err.Error() + "; name them with --queue"
	}
	var failureQueues []broker.FailureQueue
	if finder := tools.FailureQueueFinder; finder != nil {
		if failureQueues, err = finder.FailureQueues(ctx, ""); err != nil {
			whyIncomplete = "which of them keep dead letters: " + err.Error()
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(failureQueues, func(q broker.FailureQueue) bool { return q.Queue == name })
	}), whyIncomplete
}

// countDeadLetters adds the depths of dead-letter queues to a survey: those of the queues that Service names, or else
// all. It does that only with c.Discover, and only on JetStream and Kafka, whose drivers list their sources.
func (c GatherConfig) countDeadLetters(ctx context.Context, b Broker, survey *broker.Survey) {
	if !resolve.HasTopics(b) || !c.Discover {
		return
	}
	catalog := NewCatalog(b, c.Broker.URL, nil)
	listing := c.failureQueues(ctx, catalog)
	for _, gap := range listing.Gaps {
		survey.Unknown = append(survey.Unknown, "dead letters: "+gap.String())
	}
	survey.DeadLetters = map[string]int{}
	for _, q := range listing.Queues {
		if !hasDeadLetters(ctx, catalog, q) {
			continue
		}
		switch depth, err := b.Depth(ctx, q.Name); {
		case err != nil:
			survey.Unknown = append(survey.Unknown, "the dead letters in "+q.Name+": "+err.Error())
		case depth.Messages > countAlreadyReported(survey, q): // otherwise the survey has reported them all
			survey.DeadLetters[q.Name] = depth.Messages
		}
	}
}

// noteUnreadStreams keeps a stream whose only consumer is gone from passing for healthy. That is no finding, because a
// stream may also be an archive. The list of queues has reported it if the streams cannot be listed.
func (c GatherConfig) noteUnreadStreams(ctx context.Context, b Broker, survey *broker.Survey) {
	list := queues.ToolsOf(b).UnreadStreams
	if list == nil || !c.Discover || len(c.Service.Queues) > 0 {
		return
	}
	unread, _ := list(ctx)
	for _, name := range slices.Sorted(maps.Keys(unread)) {
		if _, hasDeadLetters := survey.DeadLetters[name]; !hasDeadLetters && !isNamedForDeadLetters(name) {
			survey.Unknown = append(survey.Unknown, fmt.Sprintf("whether somebody should read stream %q, which has %s and no consumer. The server deletes an idle one after its InactiveThreshold",
				name, textfmt.Amount(unread[name], "message")))
		}
	}
}

// hasDeadLetters reports whether q is a dead-letter queue. If only its name suggests that, as with payment.failed, its
// first messages must confirm it.
func hasDeadLetters(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) bool {
	if q.Role != queues.RoleDead {
		return false
	}
	return !q.Doubtful() || catalog.HasOnlyFailures(ctx, q)
}

// failureQueues lists the parked and dead-letter queues of the queues that Service names, or else all. The listing's
// gaps say what may be missing from it, including failures that lie in no queue (blind spots).
func (c GatherConfig) failureQueues(ctx context.Context, catalog *queues.Catalog) (listing queues.Listing) {
	if len(c.Service.Queues) == 0 {
		all, err := catalog.All(ctx)
		if err != nil {
			all.Gaps = append(all.Gaps, queues.Gap{Why: err.Error()})
		}
		catalog.AddBlindSpots(ctx, &all)
		return all
	}
	for _, name := range c.Service.Queues {
		one := catalog.Of(ctx, name)
		catalog.AddBlindSpots(ctx, &one)
		listing.Merge(one)
	}
	return listing
}

// countAlreadyReported counts the messages of q that the survey already reports under their source queue, as stranded:
// JetStream keeps a message that has used up its deliveries in its stream.
func countAlreadyReported(survey *broker.Survey, q queues.FailureQueue) (n int) {
	for _, s := range survey.Sources {
		if q.Evidence == queues.EvidenceRoute && slices.Contains(q.Sources, s.Queue) {
			n += len(s.Stranded)
		}
	}
	return n
}

// drainedParkedQueues returns the parked queues whose messages serve moves into the failure store. Such a queue is
// empty even though messages have failed. Where it cannot find that out, it adds a note to the survey.
func drainedParkedQueues(ctx context.Context, b Broker, survey *broker.Survey) (names []string) {
	for i := range survey.Sources {
		source := &survey.Sources[i]
		if source.Err != nil {
			continue
		}
		parked, _ := b.ParkedPlace(source.Queue)
		if drained, err := b.Drained(ctx, parked); drained {
			names = append(names, parked)
		} else if err != nil && !errors.Is(err, broker.ErrMissing) {
			source.Unknown = append(source.Unknown, "whether a failure store has its parked messages: "+err.Error())
		}
	}
	return names
}

// billedSurveyInterval is how long a survey of SQS is reused. It delays only the doctor's findings: serve counts the
// messages of its queues separately.
const billedSurveyInterval = 2 * time.Minute

// SurveyMemo saves requests to SQS, which charges for each. A survey, the driver's status report about the queues,
// takes several for each queue. So the polls of one monitor share a SurveyMemo, and reuse the last survey for a while.
// The zero value is ready to use.
type SurveyMemo struct {
	AlwaysAsks bool // no survey is reused, and only the samples are kept

	at    time.Time           // when the last survey began; zero if it must not be reused
	apply func(*doctor.Facts) // adds its results

	samples map[string][]flow.Sample // of the last surveys, by queue, on any broker

	// pingRefused says that the broker answered the last ping with an error. That is normal for a login which may not
	// list the queues. So the survey is reused as long as the pings agree, and repeated when one differs from the last.
	pingRefused bool
}

type surveyFunc = func(context.Context) (func(*doctor.Facts), error)

// reusingResult wraps survey so that it reuses its last result. A reused result would hide an outage, so the wrapper
// first calls ping, which is cheap. It returns survey itself if m is nil or always asks, or the broker does not
// charge or has no ping.
func (m *SurveyMemo) reusingResult(brokerURL string, ping func(context.Context) error, survey surveyFunc) surveyFunc {
	hasPing := broker.ToolsOf(unopenedDriverOf(brokerURL)).QueueNames != nil
	if m == nil || m.AlwaysAsks || !TraitsOf(brokerURL).Billed || !hasPing {
		return survey
	}
	return func(ctx context.Context) (func(*doctor.Facts), error) {
		const slack = 5 * time.Second // so that a poll which comes a little early still gets a new survey
		if time.Since(m.at) < billedSurveyInterval-slack {
			err := ping(ctx)
			if errors.Is(err, broker.ErrUnreachable) || errors.Is(err, broker.ErrCredentials) {
				m.at = time.Time{}
				return nil, err
			}
			refused := err != nil
			if refused == m.pingRefused {
				return m.apply, nil
			}
			m.pingRefused = refused
			m.at = time.Time{}
		}
		began := time.Now()
		apply, err := survey(ctx)
		if err == nil {
			m.at = began
			m.apply = apply
		}
		return apply, err
	}
}

// pingBroker checks that the broker answers, by listing its queues.
func (c GatherConfig) pingBroker(ctx context.Context) error {
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return err
	}
	defer func() { _ = b.Close() }()
	list := b.Tools().QueueNames
	if list == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	_, err = list(ctx)
	return classifyTimeout(ctx, err)
}

// ServiceConfig describes the service whose setup the doctor checks, in addition to the [Config] of its broker.
type ServiceConfig struct {
	// Queues are those that it consumes. Rungs are the delays of its backoff, each of which has a delay queue.
	Queues []string
	Rungs  []time.Duration

	// Stored reads a second copy of the service's password, so that the doctor can tell whether the two differ. The
	// copy is either plain or within an AMQP URL. Stored may be nil.
	Stored func() (string, error)
}

// loginProbe logs in to RabbitMQ as the service does. A refused login is a fact for the doctor to report, not an error
// of the probe.
func (c GatherConfig) loginProbe() sourceProbe {
	login, _ := parseAMQP(rotation.Latest(c.Broker.URL)) // the URL may come from a file whose password rotates
	// If queues are named, this probe alone is enough for Gather to succeed, because a service's user seldom has the tag
	// that the management API requires.
	namesQueues := len(c.Service.Queues) > 0
	return sourceProbe{source: doctor.SourceService, name: "the login of user " + login.user, auxiliary: !namesQueues, run: func(ctx context.Context) (func(*doctor.Facts), error) {
		service := &doctor.ServiceFacts{
			User: login.user, VHost: login.vhost, Queues: c.Service.Queues, Rungs: c.Service.Rungs,
			Namespace: c.Broker.Namespace, SharedParked: c.Broker.SharedParked, KeepRoutingKey: login.keepRoutingKey,
		}
		var blind []string // what could not be checked
		if c.Service.Stored != nil {
			secondCopy, err := c.Service.Stored()
			if err != nil {
				blind = append(blind, "the second copy of the password: "+err.Error())
			}
			service.Stored = err == nil // there is a second copy to compare with
			service.StoredDiffers = service.Stored && !samePassword(login.password, secondCopy)
		}
		var cluster string
		cluster, service.Login = c.login(ctx) // Login is nil if it has succeeded
		isNeededButDown := namesQueues && errors.Is(service.Login, broker.ErrUnreachable)
		if errors.Is(service.Login, broker.ErrConfig) || isNeededButDown {
			return nil, service.Login
		}
		return func(f *doctor.Facts) {
			f.Service = service
			f.Blind = append(f.Blind, blind...)
			if f.RabbitMQ == nil {
				return
			}
			if err := checkSameCluster(f.RabbitMQ, cluster); err != nil {
				f.Blind = append(f.Blind, "the broker's queues: "+err.Error())
			}
		}, nil
	}}
}

// login tries the broker's login, and returns the name of the cluster, or "" if that is not known.
func (c GatherConfig) login(ctx context.Context) (cluster string, err error) {
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return "", err
	}
	defer func() { _ = b.Close() }()
	authenticator := b.Tools().LoginChecker
	if authenticator == nil {
		return "", errors.New("this driver cannot try a login")
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	if err := authenticator.Login(ctx); err != nil {
		return "", classifyTimeout(ctx, err)
	}
	return clusterNameOf(ctx, b), nil
}

// samePassword compares in constant time, and keeps neither password.
func samePassword(password, stored string) bool {
	stored = strings.TrimRight(stored, "\r\n") // a file usually ends with a line break
	if parsed, isURL := parseAMQP(stored); isURL {
		stored = parsed.password
	}
	// Hashes have equal lengths, without which ConstantTimeCompare returns early.
	a, b := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(stored))
	return subtle.ConstantTimeCompare(a[:], b[:]) == 1
}
