package app

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// mirrorSources finds the failure queues whose messages `holdfast console` copies into its temporary database, the
// mirror. The mirror calls find at each refresh.
type mirrorSources struct {
	served        *ServedBroker
	broker        Broker
	names         []string                 // from the command line; empty means all queues
	resolvedNames atomic.Pointer[[]string] // what the last search has resolved them to
	latest        atomic.Pointer[mirrorListing]
}

// mirrorListing is the result of the last search.
type mirrorListing struct {
	kept           []queues.FailureQueue // the queues to copy, whose messages wait for a person
	stored         []string              // those of kept whose messages a failure store has taken
	archives       []string              // left out, because they only get copies of another queue's dead letters
	gaps           []queues.Gap          // what else the copy lacks, and why
	costly         bool                  // each request to the broker is paid for: see [queues.Catalog].CostlyList
	failureSources                       // the work queues whose failures go to kept

	// For the file that --print-config writes, each queue of kept goes into one of these.
	workQueues []string // the work queues of parked queues, for the setting "queues"
	drainable  []string // for the setting dead_letters
	doubtful   []string // left out, because a service may need their messages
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
		// Free tells the mirror that browsing q counts towards no delivery limit.
		source.Free = catalog.CostlyList && s.hasHarmlessDeadLetters(ctx, q)
		sources = append(sources, source)
		found.addSourcesOf(q, s.broker)
		s.noteIfStored(ctx, q, found)
		parkedFor := queues.ParkedSource(s.broker, q.Name)
		// If all queues share one parked queue, that is named after the namespace, not after a work queue.
		isParkedQueueOfOne := q.Role == queues.RoleParked && parkedFor != "" && parkedFor != s.served.Config.Namespace
		switch {
		case mayBeNeeded(ctx, catalog, q):
			found.doubtful = append(found.doubtful, q.Name)
		case isParkedQueueOfOne:
			found.workQueues = append(found.workQueues, parkedFor)
		default:
			found.drainable = append(found.drainable, q.Name)
		}
	}
	// The other queues with failed messages become gaps: warnings that the copy lacks their messages.
	listing.Queues = slices.DeleteFunc(listing.Queues, func(q queues.FailureQueue) bool { return s.needsNoWarning(q, found) })
	found.gaps = append(catalog.NotKept(ctx, listing), found.gaps...)
	s.latest.Store(found)
	return sources, nil
}

// mayBeNeeded reports whether a service may still need the messages of q. If only its name suggests failures, its first
// messages decide.
func mayBeNeeded(ctx context.Context, catalog *queues.Catalog, q queues.FailureQueue) bool {
	if q.InUse != "" {
		return true
	}
	return q.Doubtful() && !catalog.HasOnlyFailures(ctx, q)
}

// needsNoWarning reports whether the messages of q need no warning that the copy lacks them. That is so for retries,
// which have not failed for good. It is also so for the hold queue of a known work queue, which the console's pages
// read from the broker.
func (s *mirrorSources) needsNoWarning(q queues.FailureQueue, found *mirrorListing) bool {
	holdsFor := func(source string) bool { return s.broker.HoldPlace(source) == q.Name }
	isKnownHold := q.Role == queues.RoleHold && slices.ContainsFunc(found.parking, holdsFor)
	return q.Role == queues.RoleRetry || isKnownHold
}

// leaveOutArchives removes archives from listing, unless the command line names them. An archive gets copies of another
// queue's dead letters: each failure would count twice, and a replay would empty the archive.
//
// It returns the queues that the routes prove to be archives. A queue that only seems to be one is removed too, but
// gets a gap in listing instead.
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
		// original names the queue of which q seems to be an archive, if any. Rivals get the same dead letters as q,
		// and are at least as likely to have the originals.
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

// whyIncomplete tells people what the last search has left out.
func (s *mirrorSources) whyIncomplete() (all []string) {
	found := s.latest.Load()
	for _, gap := range found.gaps {
		all = append(all, gap.String())
	}
	return all
}
