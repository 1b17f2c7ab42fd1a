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

// mirrorSources finds the failure queues whose messages `holdfast console` copies into its temporary database, the
// mirror. The mirror calls find at each refresh.
type mirrorSources struct {
	served *ServedBroker
	broker Broker
	names  []string                 // from the command line; empty means all queues
	named  atomic.Pointer[[]string] // what the last search has resolved them to
	latest atomic.Pointer[mirrorListing]
}

// mirrorListing is the result of the last search.
type mirrorListing struct {
	kept     []queues.FailureQueue // the queues to copy, whose messages wait for a person
	stored   []string              // those of kept whose messages a failure store has taken
	archives []string              // left out, because they only get copies of another queue's dead letters
	gaps     []queues.Gap          // what else the copy lacks, and why
	costly   bool                  // each request to the broker is paid for: see [queues.Catalog].CostlyList
	failureSources

	// These sort kept for the file that --print-config writes.
	consumed  []string // the work queues of parked queues, for the setting queues
	drainable []string // for the setting dead_letters
	doubtful  []string // left out, because a service may need their messages
}

// find lists the queues to copy, and keeps the details in s.latest.
func (s *mirrorSources) find(ctx context.Context) (sources []failures.MirrorSource, err error) {
	catalog := s.served.catalog(s.broker, DefaultTimeout)
	listing, err := s.list(ctx, catalog)
	if err != nil {
		return nil, err
	}
	archives := s.leaveOutArchives(ctx, catalog, &listing)
	found := &mirrorListing{kept: listing.Kept(), archives: archives, costly: catalog.CostlyList}
	for _, q := range listing.Kept() {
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
	listing.Queues = slices.DeleteFunc(listing.Queues, func(q queues.FailureQueue) bool { return s.isCountedByPages(q, found) })
	found.gaps = append(catalog.NotKept(ctx, listing), found.gaps...)
	s.latest.Store(found)
	return sources, nil
}

// isCountedByPages reports whether the messages of q, which the mirror does not copy, need no warning that they are
// missing. Retries have not failed for good, and the console's pages read a known hold queue from the broker.
func (s *mirrorSources) isCountedByPages(q queues.FailureQueue, found *mirrorListing) bool {
	holdsFor := func(source string) bool { return s.broker.HoldPlace(source) == q.Name }
	return q.Role == queues.RoleRetry || q.Role == queues.RoleHold && slices.ContainsFunc(found.parking, holdsFor)
}

// leaveOutArchives removes archives from listing, unless the command line names them. An archive gets copies of another
// queue's dead letters: each failure would count twice, and a replay would empty the archive. It returns the queues
// that the routes prove to be archives. For one that only may be, it adds a gap.
func (s *mirrorSources) leaveOutArchives(ctx context.Context, catalog *queues.Catalog, listing *queues.Listing) (archives []string) {
	whole := queues.Listing{Queues: slices.Clone(listing.Queues)}
	listing.Queues = slices.DeleteFunc(listing.Queues, func(q queues.FailureQueue) bool {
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
			listing.Gaps = append(listing.Gaps, queues.Gap{Queue: q.Name, Why: why})
		}
		return original != ""
	})
	return archives
}

// noteIfStored adds a gap if a serve moves the messages of q into a failure store. The queue is then empty, which must
// not be taken to mean that nothing has failed.
func (s *mirrorSources) noteIfStored(ctx context.Context, q queues.FailureQueue, found *mirrorListing) {
	drainer, can := s.broker.(broker.Drainer)
	if !can {
		return
	}
	if drained, _ := drainer.Drained(ctx, q.Name); drained { // if the broker fails, reading the queue reports that
		found.stored = append(found.stored, q.Name)
		found.gaps = append(found.gaps, queues.Gap{Queue: q.Name, Why: "a failure store has taken its messages: the console of holdfast serve shows them"})
	}
}

// withHolds returns the work queues whose hold queues an open page of the console counts. Where each request is paid
// for, those are only the queues with parked messages. For the others, pages show the count of the watch's last poll.
func (s *mirrorSources) withHolds(status failures.MirrorStatus) []string {
	found := s.latest.Load()
	coverage := s.served.watch.latest.Load()
	return slices.DeleteFunc(slices.Clone(found.parking), func(source string) bool {
		parked, _ := s.broker.ParkedPlace(source)
		hasParked := func(q failures.MirrorQueue) bool { return q.Queue == parked && q.Read > 0 }
		isGone := coverage != nil && !slices.Contains(coverage.examined, source)
		return isGone || s.served.leavesOut(source) || found.costly && !slices.ContainsFunc(status.Queues, hasParked)
	})
}

// counted gives the watch the mirror's counts of the failure queues, in the form of a scan by serve. It has no counts
// while the mirror is reading.
func (s *mirrorSources) counted(status failures.MirrorStatus) *foundQueues {
	if status.Reading {
		return &foundQueues{err: errNotScanned}
	}
	found := &foundQueues{left: s.latest.Load().kept, counts: map[string]int64{}}
	for _, q := range status.Queues {
		found.counts[q.Queue] = int64(q.Messages + q.Newer)
		if q.Live > 0 { // some messages may be live work, whose growth must not be taken for new dead letters
			found.counts[q.Queue] = int64(q.Read)
		}
	}
	for _, queue := range s.latest.Load().stored {
		delete(found.counts, queue)
		found.err = errStoreTakes
	}
	return found
}

// hasHarmlessDeadLetters reports whether q is a dead-letter queue that can be browsed without the user's consent. On
// SQS and Pub/Sub, the driver cannot tell dead letters from work, so the catalog's verdict on q is needed.
func (s *mirrorSources) hasHarmlessDeadLetters(ctx context.Context, q queues.FailureQueue) bool {
	if q.ReadKind() != readcost.DeadLetters {
		return false
	}
	described, err := readcost.Describe(ctx, s.broker, q.Name)
	return err == nil && described.Cost(ctx, readcost.DeadLetters).Level <= readcost.Harmless
}

// mirrorSource describes q for a mirror. If only its name suggests failures, each message must have a record of one.
func mirrorSource(q queues.FailureQueue) failures.MirrorSource {
	source := failures.MirrorSource{Queue: q.Name, Messages: q.Messages, Parked: q.Evidence == queues.EvidenceOurs}
	if q.Doubtful() {
		source.Check = func(m *broker.Stored) error { return queues.CheckTaking(q, HasFailureRecord(m)) }
	}
	return source
}

// unread tells people what the last search has left out.
func (s *mirrorSources) unread() (all []string) {
	found := s.latest.Load()
	for _, gap := range found.gaps {
		all = append(all, gap.String())
	}
	return all
}

// list returns the failure queues for the names on the command line, or all if there are none.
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

// resolve finds what a typed name means. A topic usually means its consumer groups. But if serve's file lists it as a
// dead-letter queue, it means the topic's own records.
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

// explainMissing returns the error for a name that could not be looked up, with a suggestion if it seems mistyped.
func explainMissing(ctx context.Context, catalog *queues.Catalog, typed string, err error) error {
	if mistyped := catalog.Mistyped(ctx, typed, err); mistyped != nil {
		return mistyped
	}
	return fmt.Errorf("%s: %w", typed, err)
}

// lookUpName returns the failure queues for one name. For a topic, those are the failure queues of its groups, and the
// dead-letter queues that are named after the topic.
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

// lookUp returns the failure queues of one queue, which may also be a failure queue itself. It fails if the broker
// cannot describe the first of them, as for a mistyped name.
func (s *mirrorSources) lookUp(ctx context.Context, catalog *queues.Catalog, name string) (listing queues.Listing, err error) {
	place := topology.Namespace(s.served.Config.Namespace).Place(name)
	// These are Holdfast's own delay, hold, receipt and lock queues.
	if slices.Contains([]topology.Place{topology.PlaceRung, topology.PlaceHold, topology.PlaceBox, topology.PlaceOrder}, place) {
		return listing, fmt.Errorf("%w: its messages are still on their way: name the queue that the service consumes", broker.ErrConfig)
	}
	if containsQueue(s.served.Unchecked, name) {
		q := catalog.Describe(ctx, name)
		q.Evidence = queues.EvidenceStated
		return queues.Listing{Queues: []queues.FailureQueue{q}}, nil
	}
	listing = catalog.OfForReading(ctx, name)
	catalog.Search(ctx, &listing)
	catalog.AddBlindSpots(ctx, &listing)
	if len(listing.Kept()) == 0 {
		listing.Gaps = append(listing.Gaps, queues.Gap{Queue: name, Why: noFailureQueue})
		q := catalog.Describe(ctx, name)
		if q.Live != "" || catalog.IsGroupOfWork(ctx, name) {
			return listing, nil
		}
		listing.Queues = append(listing.Queues, q) // it may be a failure queue itself, which its messages will show
	}
	if kept := listing.Kept(); len(kept) > 0 {
		_, err = broker.DescribeQueue(ctx, s.broker, kept[0].Name)
	}
	return listing, err
}
