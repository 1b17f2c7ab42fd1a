package queuesession

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// NotBrowsed names what BrowseEach has left out. Held and retried messages matter only if it has found no others.
func (f *Location) NotBrowsed(ctx context.Context, found int) (gaps []queues.Gap) {
	for _, l := range f.Named.Listings {
		if found == 0 {
			l.Gaps = f.Catalog.NotKept(ctx, l)
		}
		gaps = append(gaps, l.Gaps...)
	}
	return slices.DeleteFunc(gaps, func(g queues.Gap) bool { return f.Coverage.readOf(g.Queue).browsed })
}

// ListedQueue is a queue to browse. It has a role only if it was discovered, not named.
type ListedQueue struct {
	triage.Place
	Found queues.FailureQueue
}

// SkippedQueue is a queue with messages that were not browsed.
type SkippedQueue struct {
	ListedQueue
	Messages int
	Why      string
}

// ReasonLabel is a message's reason in a word, also for those that Holdfast did not
// park.
func ReasonLabel(e triage.Entry) string {
	switch {
	case e.Reason != "":
		return string(e.Reason)
	case e.CaptureError != "":
		return "(bad headers)"
	case e.DeadLettered != "":
		return "(dead: " + e.DeadLettered + ")"
	case e.Library != "":
		return "(" + e.Library + ")"
	case e.Lap > 0:
		return "(held)"
	case e.ID != "":
		return "(failed)" // and somebody has put it here, as an import does
	default:
		return "(foreign)"
	}
}

// BrowseEach calls read for each failure queue of source that has messages, and last for its hold, until it returns true.
func (f *Location) BrowseEach(ctx context.Context, r *cmdutil.Runtime, source string, read func(triage.Place, broker.Depth) (done bool, err error)) error {
	first := f.QueueFor(f.Broker, source)
	depth, err := f.prepareBrowse(ctx, r, f.Broker, first)
	done := false
	if err == nil && !depth.Empty() {
		done, err = read(first, depth)
	}
	for _, s := range f.Named.Others {
		if done || err != nil {
			break
		}
		depth, err = f.depthOfOther(ctx, r, s.Found)
		if err == nil && !depth.Empty() {
			f.notePlace(r, "in "+s.Queue+", where a discard or an edit needs --from "+textfmt.ShellWord(s.Queue))
			done, err = read(s.Place, depth)
		}
	}
	for _, q := range f.holdQueues() {
		if done || err != nil {
			break
		}
		depth, err = f.depthOfHold(ctx, r, q)
		if err == nil && !depth.Empty() {
			done, err = read(triage.Place{Queue: q.Name, Of: q.OnlySource(), Strict: true}, depth)
		}
	}
	return err
}

func (f *Location) notePlace(r *cmdutil.Runtime, text string) {
	if !f.Purpose.NamesPlaces {
		r.Notef("%s:", text)
	}
}

// depthOfOther warns of a queue that should not be browsed, and calls it empty.
func (f *Location) depthOfOther(ctx context.Context, r *cmdutil.Runtime, q queues.FailureQueue) (broker.Depth, error) {
	depth, why, err := f.DepthOfDiscovered(ctx, r, f.Broker, q)
	if why == "" && !depth.Empty() && f.isUnconfirmed(ctx, q) {
		why = "it may have live work; --from reads it"
	}
	if why != "" {
		r.Warnf("%s was not looked at: %s", q.Name, why)
		f.Coverage.Incomplete = true
		return broker.Depth{}, err
	}
	f.Coverage.WarnOfOtherReaders(r, q.Name, 0)
	return depth, err
}

// Scope returns these queues with the gaps that the command has met so far.
func (f *Location) Scope(read ...string) (s coverage.Scope) {
	for _, queue := range read {
		if f.Broker.Announced[queue] {
			queue += " (in the failure store)"
		}
		s.AddRead(render.Printable(queue))
	}
	for _, gap := range f.Coverage.Gaps {
		s.AddGap(gap.String())
	}
	s.AddGapIf(len(f.Broker.Announced) > 0 && f.Broker.Store.Snapshot.Books.Unread > 0, coverage.Unread)
	s.AddGapIf(f.Coverage.Incomplete && len(s.NotRead) == 0, "some messages could not be read")
	return s
}
