package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/dlqformat"
	"github.com/holdfast-mq/holdfast/topology"
)

// Mirror returns a mirror of the watched broker that does not run yet. Use it instead of [StoreService.Server].
// Each name is a queue or its dead-letter queue. Without names, it finds the queues.
func (k *StoreService) Mirror(ctx context.Context, names []string, acceptCharge bool, logger *slog.Logger) (*failures.Mirror, error) {
	b := k.Config.Watched()
	if err := b.Config.checkExists(); err != nil {
		return nil, err
	}
	opened, err := k.Open(ctx, b.Config)
	if err != nil {
		return nil, err
	}
	k.brokers, k.consoleBrokers = append(k.brokers, opened), []console.Broker{{Name: b.Name, Driver: opened}}
	if err := k.Config.checkSensitiveKeys(opened); err != nil {
		return nil, b.errorf("sensitive_keys: %w", err)
	}
	FollowExpiries(opened, b.Management, VHostOf(b.Config.URL))
	db, err := k.openStoreDatabase(ctx)
	if err != nil {
		return nil, err
	}
	m, err := failures.NewMirror(ctx, failures.New(db), failures.MirrorConfig{
		Broker: b.Name, Driver: opened, Rules: b.rules(opened), Find: sourceFinder{b, opened, names}.find,
		AcceptCharge: acceptCharge, Policy: k.Config.Policy, Logger: logger,
	})
	k.Config.Console.Mirror = m
	k.Config.Console.ServeConfig = func() string { return b.serveConfig(m.Status().Queues) }
	return m, err
}

// serveConfig returns a file for serve. It has no URL, because that may have a password.
func (b *ServedBroker) serveConfig(queues []failures.MirrorQueue) string {
	text := "# holdfast serve --config serve.yaml\n# It moves the messages of these queues into the store.\n" +
		"# It takes the broker's URL from HOLDFAST_BROKER.\nstore:\n  url: sqlite:failures.db\nbrokers:\n  " + DefaultBroker + ":\n" +
		fmt.Sprintf("    namespace: %q\n", b.Config.Namespace)
	if len(queues) > 0 {
		text += "    dead_letters:\n"
	}
	for _, q := range queues {
		text += fmt.Sprintf("      - %q\n", q.Queue)
	}
	return text + formatHeaders(dlqformat.InUse())
}

// sourceFinder finds the queues that a mirror copies.
type sourceFinder struct {
	served *ServedBroker
	broker Broker
	names  []string
}

func (f sourceFinder) find(ctx context.Context) (found []failures.MirrorSource, err error) {
	listed, err := f.list(ctx)
	if len(f.names) == 0 {
		if err != nil && len(listed) > 0 {
			slog.Warn("holdfast: queues may be missing", "error", err)
		} else if err != nil {
			return nil, fmt.Errorf("%w\nname the queues instead, as in: holdfast console orders invoices.dlq", err)
		}
		return listed, nil
	}
	for _, name := range f.names { // they work without the list
		some, err := f.resolve(ctx, broker.QueueName(ctx, f.broker, name), listed)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		found = append(found, some...)
	}
	return found, nil
}

func (f sourceFinder) list(ctx context.Context) (found []failures.MirrorSource, err error) {
	if finder, can := f.broker.(broker.FailureQueueFinder); can && len(f.names) == 0 {
		all, err := finder.FailureQueues(ctx, "")
		for _, q := range all {
			found = append(found, failures.MirrorSource{Queue: q.Queue, Parked: q.Parked})
		}
		return found, err
	}
	c := f.served.Config
	if VHostOf(c.URL) == "" {
		return nil, fmt.Errorf("%w: this broker cannot list its queues", broker.ErrConfig)
	}
	all, err := FindWaiting(ctx, f.served.Management, VHostOf(c.URL), c.Namespace)
	for _, w := range all {
		if ours := w.Role != doctor.RoleDead; w.Role != doctor.RoleHold {
			found = append(found, failures.MirrorSource{Queue: w.Queue, Messages: w.Messages, Parked: ours, Free: w.SafeToBrowse})
		}
	}
	return found, err
}

func (f sourceFinder) resolve(ctx context.Context, name string, listed []failures.MirrorSource) (found []failures.MirrorSource, err error) {
	place := topology.Namespace(f.served.Config.Namespace).Place(name)
	if slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceBox}, place) {
		return nil, fmt.Errorf("%w: its messages are still on their way: name the queue that the service consumes", broker.ErrConfig)
	}
	add := func(s failures.MirrorSource) error {
		if i := slices.IndexFunc(listed, func(l failures.MirrorSource) bool { return l.Queue == s.Queue }); i >= 0 {
			s = listed[i]
		}
		_, err := f.broker.Depth(ctx, s.Queue)
		if err == nil {
			found = append(found, s)
		}
		return err
	}
	if doctor.NamedForFailures(name) || slices.ContainsFunc(listed, func(l failures.MirrorSource) bool { return l.Queue == name }) {
		err = add(failures.MirrorSource{Queue: name, Parked: place == topology.PlaceParked})
		return found, err
	}
	parked, _ := f.broker.ParkedPlace(name)
	_ = add(failures.MirrorSource{Queue: parked, Parked: true}) // only Holdfast's consumers have one
	for _, dead := range f.deadLetterQueues(ctx, name, listed) {
		err = errors.Join(err, add(failures.MirrorSource{Queue: dead}))
	}
	switch {
	case len(found) > 0 || err != nil:
	case ListedAsDead(ctx, f.broker, name):
		err = add(failures.MirrorSource{Queue: name})
	default:
		err = add(failures.MirrorSource{Queue: name, Check: requireFailureRecord})
	}
	return found, err
}

func (f sourceFinder) deadLetterQueues(ctx context.Context, source string, listed []failures.MirrorSource) (queues []string) {
	if queues = DeadLetterQueues(ctx, f.broker, source); len(queues) > 0 {
		return queues
	}
	if len(listed) > 0 {
		routed := DeadLetterRoutes(f.served.Management, VHostOf(f.served.Config.URL))(ctx, source, source)
		for _, l := range listed { // a route may also lead to live work
			if slices.Contains(routed, l.Queue) {
				queues = append(queues, l.Queue)
			}
		}
	} else if s, can := f.broker.(broker.Surveyor); can {
		survey, _ := s.Survey(ctx, []string{source}) // without it, a person names the dead-letter queue
		if len(survey.Sources) == 1 && survey.Sources[0].NativeLimit > 0 && survey.Sources[0].Dead != "" {
			if _, err := f.broker.Depth(ctx, survey.Sources[0].Dead); !errors.Is(err, broker.ErrMissing) && !errors.Is(err, broker.ErrConfig) {
				queues = append(queues, survey.Sources[0].Dead)
			}
		}
	}
	return queues
}

func requireFailureRecord(m *broker.Stored) error {
	if HasFailureRecord(m) {
		return nil
	}
	return errors.New("it seems to have live work, because a message has no record of a failure: name its dead-letter queue")
}
