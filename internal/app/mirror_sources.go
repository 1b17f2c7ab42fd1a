package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// mirrorSources gives a mirror the queues of the catalog.
type mirrorSources struct {
	served *ServedBroker
	broker Broker
	names  []string                 // as they were typed
	named  atomic.Pointer[[]string] // what the last search has resolved them to
	latest atomic.Pointer[mirrorListing]
}

// mirrorListing is what the last search has found beside the queues to copy.
type mirrorListing struct {
	consumed, drainable, doubtful []string // for serve
	archives                      []string
	gaps                          []queues.Gap
	kept                          []queues.FailureQueue
	stored                        []string // those of kept whose messages a failure store has taken
	costly                        bool     // as [queues.Catalog].CostlyList
	failureSources
}

func (s *mirrorSources) find(ctx context.Context) (sources []failures.MirrorSource, err error) {
	catalog := s.served.catalog(s.broker, DefaultTimeout)
	l, err := s.list(ctx, catalog)
	if err != nil {
		return nil, err
	}
	archives := s.leaveOutArchives(ctx, catalog, &l)
	found := &mirrorListing{kept: l.Kept(), archives: archives, costly: catalog.CostlyList}
	for _, q := range l.Kept() {
		source := mirrorSource(q)
		source.Free = catalog.CostlyList && s.hasHarmlessDeadLetters(ctx, q)
		sources = append(sources, source)
		found.addSourcesOf(q, s.broker)
		s.noteIfStored(ctx, q, found)
		parkedFor := queues.ParkedSource(s.broker, q.Name)
		switch {
		case q.InUse != "" || q.Doubtful() && !catalog.HasOnlyFailures(ctx, q):
			found.doubtful = append(found.doubtful, q.Name)
		case parkedFor != "" && parkedFor != s.served.Config.Namespace && q.Role == queues.RoleParked:
			found.consumed = append(found.consumed, parkedFor)
		default:
			found.drainable = append(found.drainable, q.Name)
		}
	}
	l.Queues = slices.DeleteFunc(l.Queues, func(q queues.FailureQueue) bool { return s.isCountedByPages(q, found) })
	found.gaps = append(catalog.NotKept(ctx, l), found.gaps...)
	s.latest.Store(found)
	return sources, nil
}

// isCountedByPages is true for a queue that the copy does not lack: its messages retry, or the pages read them from their hold.
func (s *mirrorSources) isCountedByPages(q queues.FailureQueue, found *mirrorListing) bool {
	holdsFor := func(source string) bool { return s.broker.HoldPlace(source) == q.Name }
	return q.Role == queues.RoleRetry || q.Role == queues.RoleHold && slices.ContainsFunc(found.parking, holdsFor)
}

// leaveOutArchives takes the archives that nobody has named out of l. A replay of the copy's messages would empty them, and
// each failure would count twice. Where nothing proves which queue is the archive, it adds a gap.
func (s *mirrorSources) leaveOutArchives(ctx context.Context, catalog *queues.Catalog, l *queues.Listing) (archives []string) {
	whole := queues.Listing{Queues: slices.Clone(l.Queues)}
	l.Queues = slices.DeleteFunc(l.Queues, func(q queues.FailureQueue) bool {
		if s.isNamed(q.Name) {
			return false
		}
		if whole.HasOnlyCopies(q) {
			archives = append(archives, q.Name)
			return true
		}
		original := cmp.Or(whole.OriginalByName(q), strings.Join(catalog.Rivals(ctx, whole, q), " or "))
		if original != "" {
			why := fmt.Sprintf("it may be an archive of %s: to read it, run holdfast console %s", original, textfmt.ShellOperands(q.Name))
			l.Gaps = append(l.Gaps, queues.Gap{Queue: q.Name, Why: why})
		}
		return original != ""
	})
	return archives
}

// noteIfStored keeps a queue that a failure store has emptied from passing for one without failures.
func (s *mirrorSources) noteIfStored(ctx context.Context, q queues.FailureQueue, found *mirrorListing) {
	drainer, can := s.broker.(broker.Drainer)
	if !can {
		return
	}
	if marked, _ := drainer.Drained(ctx, q.Name); marked { // the read of the queue reports a broker that fails
		found.stored = append(found.stored, q.Name)
		found.gaps = append(found.gaps, queues.Gap{Queue: q.Name, Why: "a failure store has taken its messages: the console of holdfast serve shows them"})
	}
}

// withHolds returns the queues whose holds an open page asks about. Where each request is paid for, those are only the
// queues with parked messages. The others have the count of the last look.
func (s *mirrorSources) withHolds(status failures.MirrorStatus) []string {
	found := s.latest.Load()
	looked := s.served.watch.latest.Load()
	return slices.DeleteFunc(slices.Clone(found.parking), func(source string) bool {
		parked, _ := s.broker.ParkedPlace(source)
		hasParked := func(q failures.MirrorQueue) bool { return q.Queue == parked && q.Read > 0 }
		isGone := looked != nil && !slices.Contains(looked.examined, source)
		return isGone || s.served.leavesOut(source) || found.costly && !slices.ContainsFunc(status.Queues, hasParked)
	})
}

// counted gives the states of queues what the mirror knows of their dead letters. It has no counts during a read.
func (s *mirrorSources) counted(status failures.MirrorStatus) *foundQueues {
	if status.Reading {
		return &foundQueues{err: errNotScanned}
	}
	found := &foundQueues{left: s.latest.Load().kept, counts: map[string]int64{}}
	for _, q := range status.Queues {
		found.counts[q.Queue] = int64(q.Messages + q.Newer)
		if q.Live > 0 { // its growth would pass for new dead letters
			found.counts[q.Queue] = int64(q.Read)
		}
	}
	for _, queue := range s.latest.Load().stored {
		delete(found.counts, queue)
		found.err = errStoreTakes
	}
	return found
}

// hasHarmlessDeadLetters is for the brokers on which only the catalog can tell dead letters from work.
func (s *mirrorSources) hasHarmlessDeadLetters(ctx context.Context, q queues.FailureQueue) bool {
	if q.ReadKind() != readcost.DeadLetters {
		return false
	}
	described, err := readcost.Describe(ctx, s.broker, q.Name)
	return err == nil && described.Cost(ctx, readcost.DeadLetters).Level <= readcost.Harmless
}

func mirrorSource(q queues.FailureQueue) failures.MirrorSource {
	source := failures.MirrorSource{Queue: q.Name, Messages: q.Messages, Parked: q.Evidence == queues.EvidenceOurs}
	if q.Doubtful() {
		source.Check = func(m *broker.Stored) error { return queues.CheckTaking(q, HasFailureRecord(m)) }
	}
	return source
}

func (s *mirrorSources) unread() (all []string) {
	found := s.latest.Load()
	for _, gap := range found.gaps {
		all = append(all, gap.String())
	}
	return all
}

func (s *mirrorSources) list(ctx context.Context, catalog *queues.Catalog) (all queues.Listing, err error) {
	if len(s.names) == 0 {
		all, err = catalog.All(ctx)
		if errors.Is(err, queues.ErrNoList) {
			err = fmt.Errorf("%w: %w", broker.ErrConfig, err)
		}
		if err != nil {
			return all, fmt.Errorf("%w\nname the queues instead, as in: holdfast console orders invoices.dlq", err)
		}
	}
	var named []string
	for _, typed := range s.names {
		name, err := s.resolve(ctx, catalog, typed)
		if err != nil {
			return all, err
		}
		l, err := s.lookUpName(ctx, catalog, name)
		if err != nil {
			return all, explainMissing(ctx, catalog, typed, err)
		}
		all.Merge(l)
		named = slices.Concat(named, []string{name.Queue}, name.Groups)
	}
	s.named.Store(&named)
	return all, nil
}

// resolve leaves a topic as it is if the file of serve says that it has dead letters.
func (s *mirrorSources) resolve(ctx context.Context, catalog *queues.Catalog, typed string) (resolve.Name, error) {
	name, err := catalog.Resolve(ctx, typed)
	if containsQueue(s.served.DeadLetters, typed) || containsQueue(s.served.Unchecked, typed) {
		name.Groups = nil
	}
	return name, err
}

// isNamed reports whether the command line means a queue, in any spelling or by its topic.
func (s *mirrorSources) isNamed(queue string) bool {
	named := s.named.Load()
	return named != nil && slices.Contains(*named, queue)
}

func explainMissing(ctx context.Context, catalog *queues.Catalog, typed string, err error) error {
	if mistyped := catalog.Mistyped(ctx, typed, err); mistyped != nil {
		return mistyped
	}
	return fmt.Errorf("%s: %w", typed, err)
}

// lookUpName takes a topic for its groups, and for the dead-letter queues that are named after it.
func (s *mirrorSources) lookUpName(ctx context.Context, catalog *queues.Catalog, name resolve.Name) (all queues.Listing, err error) {
	if len(name.Groups) == 0 {
		return s.lookUp(ctx, catalog, name.Queue)
	}
	for _, group := range name.Groups {
		l := catalog.Of(ctx, group)
		catalog.Search(ctx, &l)
		catalog.AddBlindSpots(ctx, &l)
		all.Merge(l)
	}
	all.Merge(catalog.TopicOnlyListing(ctx, name))
	if len(all.Kept()) == 0 {
		all.Gaps = append(all.Gaps, queues.Gap{Queue: name.Queue, Why: noFailureQueue})
	}
	return all, nil
}

const noFailureQueue = "no parked or dead-letter queue of it was found"

func (s *mirrorSources) lookUp(ctx context.Context, catalog *queues.Catalog, name string) (l queues.Listing, err error) {
	place := topology.Namespace(s.served.Config.Namespace).Place(name)
	if slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceBox, topology.PlaceOrder}, place) {
		return l, fmt.Errorf("%w: its messages are still on their way: name the queue that the service consumes", broker.ErrConfig)
	}
	if containsQueue(s.served.Unchecked, name) {
		q := catalog.Describe(ctx, name)
		q.Evidence = queues.EvidenceStated
		return queues.Listing{Queues: []queues.FailureQueue{q}}, nil
	}
	l = catalog.OfForReading(ctx, name)
	catalog.Search(ctx, &l)
	catalog.AddBlindSpots(ctx, &l)
	if len(l.Kept()) == 0 {
		l.Gaps = append(l.Gaps, queues.Gap{Queue: name, Why: noFailureQueue})
		q := catalog.Describe(ctx, name)
		if q.Live != "" || catalog.IsGroupOfWork(ctx, name) {
			return l, nil
		}
		l.Queues = append(l.Queues, q) // it may be one itself, which its messages will show
	}
	if kept := l.Kept(); len(kept) > 0 {
		_, err = broker.DescribeQueue(ctx, s.broker, kept[0].Name)
	}
	return l, err
}
