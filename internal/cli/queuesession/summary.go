package queuesession

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// Uncounted is the count of messages that were not counted.
	Uncounted = -1

	summarySample = 200 // messages of each queue
	summaryErrors = 3   // of each queue
)

// Summary says what is in a queue, and beside it.
type Summary struct {
	Type     string `json:"type"` // always "queue_summary"
	Queue    string `json:"queue"`
	Waiting  int64  `json:"waiting"` // with those that consumers have
	Retrying int64  `json:"retrying"`
	Held     int64  `json:"held"`
	Parked   int64  `json:"parked"` // with the dead letters

	// WithConsumers is how many of Waiting are delivered, but not acknowledged.
	WithConsumers int64 `json:"with_consumers,omitempty"`

	// ParkedAtMost says that Parked may include messages of other queues.
	ParkedAtMost bool `json:"parked_at_most,omitempty"`

	// LastHeldAt is zero unless all held messages were read. Only their consumer knows how long a hold is.
	LastHeldAt time.Time `json:"last_held_at,omitzero"`

	Errors []SummaryError `json:"errors,omitempty"`
}

// SummaryError is one of the most frequent errors among the first messages of a state.
type SummaryError struct {
	State string `json:"state"` // retrying, held or parked
	Error string `json:"error"`
}

// Tally is what a command has found in one failure queue.
type Tally struct {
	Messages int
	AtMost   bool      // some may be of other queues
	Newest   time.Time // of their failures; zero unless all were read
}

// Counts words the numbers.
func (s *Summary) Counts(now time.Time) string {
	return fmt.Sprintf("%s waiting%s, %s retrying, %s held%s, %s parked", CountText(s.Waiting), s.consumersText(), CountText(s.Retrying), CountText(s.Held), s.untilText(now), s.ParkedText())
}

func (s *Summary) consumersText() string {
	if s.WithConsumers == 0 {
		return ""
	}
	return " (" + CountText(s.WithConsumers) + " of them with consumers)"
}

// CountText shows an unknown count as a question mark.
func CountText(n int64) string {
	if n < 0 {
		return "?"
	}
	return textfmt.Number(n)
}

// ParkedText is the count of parked messages.
func (s *Summary) ParkedText() string {
	if s.ParkedAtMost && s.Parked > 0 {
		return "at most " + CountText(s.Parked)
	}
	return CountText(s.Parked)
}

func (s *Summary) untilText(now time.Time) string {
	until := s.LastHeldAt.Add(defaults.Hold)
	switch {
	case s.Held <= 0 || s.LastHeldAt.IsZero():
		return ""
	case until.After(now):
		return fmt.Sprintf(" (with the default hold, until %s)", until.UTC().Format("15:04:05 UTC"))
	}
	return fmt.Sprintf(" (for %s or more, which is longer than the default hold)", render.Age(s.LastHeldAt, now))
}

// Print writes the summary as text, or as a line of JSON.
func (s *Summary) Print(r *cmdutil.Runtime) error {
	if r.JSON() {
		return r.EmitJSON(s)
	}
	lines := []string{render.Printable(s.Queue) + ": " + s.Counts(r.Now())}
	for _, e := range s.Errors {
		lines = append(lines, render.Truncate("  "+e.State+": "+render.Printable(e.Error), r.TextWidth()))
	}
	_, err := fmt.Fprintln(r.Stdout, strings.Join(lines, "\n"))
	return err
}

// Summarize counts the messages of the source of l. It counts only the failure queues that are not among known, and reads
// errors only where that is free.
func (f *Location) Summarize(ctx context.Context, l queues.Listing, known map[string]Tally) Summary {
	s := Summary{Type: "queue_summary", Queue: l.Source, Waiting: Uncounted}
	b := f.Broker.Broker
	depth, err := b.Depth(ctx, l.Source)
	if err == nil && !depth.Retained {
		f.countWaiting(ctx, &s, depth)
	}
	for _, q := range l.Queues {
		tally, counted := known[q.Name]
		if !counted {
			tally = f.count(ctx, q)
		}
		if tally.Messages > 0 && (!counted || q.Role == queues.RoleRetry) {
			tally.Newest = f.addErrors(ctx, &s, q)
		}
		if f.Holds.WasBusy(q.Name) {
			tally = Tally{Messages: Uncounted}
		}
		s.add(q.Role, tally)
	}
	isTopic := depth.Retained || cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig) // or it is gone
	f.markUncounted(ctx, &s, l, isTopic)
	return s
}

// markUncounted replaces each 0 that nobody has counted.
func (f *Location) markUncounted(ctx context.Context, s *Summary, l queues.Listing, isTopic bool) {
	unlisted := isUnlisted(l)
	if _, showsRetries := f.Broker.Broker.(optional.RetryPlacer); s.Retrying == 0 && (isTopic || unlisted || !showsRetries) {
		s.Retrying = Uncounted
	}
	if s.Held == 0 && (isTopic || !f.showsHold(ctx, l)) {
		s.Held = Uncounted
	}
	if s.Parked == 0 && (unlisted || (isTopic || len(l.Kept()) == 0) && len(l.Gaps) > 0) {
		s.Parked = Uncounted
	}
}

// countWaiting adds the messages that consumers have, as serve does. Without their number, an empty queue proves nothing.
func (f *Location) countWaiting(ctx context.Context, s *Summary, depth broker.Depth) {
	known := true
	if counter, can := f.Broker.Broker.(optional.TotalsCounter); can {
		totals, err := counter.Totals(ctx, s.Queue)
		s.WithConsumers = totals.Unsettled
		known = err == nil
	} else if f.Catalog.Topology != nil {
		listed := f.APIInfo(ctx, f.Broker.Runtime, s.Queue)
		s.WithConsumers = int64(listed.Unacked)
		known = listed.Counted || depth.Consumers == 0
	}
	if n := int64(depth.Messages) + s.WithConsumers; n > 0 || known {
		s.Waiting = n
	}
}

func (s *Summary) add(role queues.Role, t Tally) {
	sum := &s.Parked
	switch role {
	case queues.RoleRetry:
		sum = &s.Retrying
	case queues.RoleHold:
		sum = &s.Held
		s.LastHeldAt = t.Newest
	default:
		s.ParkedAtMost = s.ParkedAtMost || t.AtMost && t.Messages > 0
	}
	if t.Messages < 0 || *sum < 0 {
		*sum = Uncounted
		return
	}
	*sum += int64(t.Messages)
}

// showsHold is false where held messages wait out of sight, or may not be counted.
func (f *Location) showsHold(ctx context.Context, l queues.Listing) bool {
	if slices.ContainsFunc(l.Queues, func(q queues.FailureQueue) bool { return q.Role == queues.RoleHold }) {
		return true
	}
	_, err := broker.DescribeQueue(ctx, f.Broker.Broker, f.Broker.HoldPlace(l.Source))
	return err == nil || cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig)
}

func (f *Location) count(ctx context.Context, q queues.FailureQueue) Tally {
	t := Tally{AtMost: q.Shared || len(q.Sources) > 1 || q.Doubtful()}
	if f.Broker.isStored(q.Name) {
		t.Messages = f.Broker.countAnywhere(ctx, q.Name)
		return t
	}
	depth, err := f.inspectFound(ctx, f.Broker.Runtime, f.Broker.Broker, q)
	switch {
	case errors.Is(err, broker.ErrMissing):
	case err != nil, !q.Role.Returns() && f.Broker.IsMarkedDrained(ctx, q.Name): // a store that is not open has them
		t.Messages = Uncounted
	default:
		t.Messages = depth.Messages + q.TakenBeside(depth.Depth) + q.Overdue
	}
	return t
}

var summaryStates = map[queues.Role]string{queues.RoleRetry: "retrying", queues.RoleHold: "held", queues.RoleParked: "parked", queues.RoleDead: "parked"}

// addErrors returns the time of the latest failure, if it has read all messages of q.
func (f *Location) addErrors(ctx context.Context, s *Summary, q queues.FailureQueue) time.Time {
	b := f.Broker.Broker
	depth, err := readcost.Describe(ctx, b, q.Name)
	if err != nil || depth.Cost(ctx, q.ReadKind()).Level != readcost.Free {
		return time.Time{}
	}
	var all triage.Summary
	counts := map[string]int{}
	examples := map[string]string{}
	options := triage.ListOptions{Look: summarySample, Window: triage.WindowOf(depth.Depth)}
	outcome, err := triage.List(ctx, b, placeOf(q, s.Queue, false), options, func(m *broker.Stored) error {
		all.Add(m)
		failure := triage.Failure(m)
		group := fingerprint.ID(failure)
		counts[group]++
		if counts[group] == 1 {
			examples[group] = f.Broker.Runtime.Hiding().Text(m, fingerprint.Line(failure))
		}
		return nil
	})
	groups := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(groups, func(a, b string) int { return counts[b] - counts[a] })
	for _, group := range groups[:min(len(groups), summaryErrors)] {
		if e := (SummaryError{summaryStates[q.Role], examples[group]}); !slices.Contains(s.Errors, e) {
			s.Errors = append(s.Errors, e)
		}
	}
	if err != nil || outcome.Total < depth.Messages {
		return time.Time{}
	}
	return all.Newest
}

// isUnlisted reports whether the search for failure queues has failed as a whole.
func isUnlisted(l queues.Listing) bool {
	return slices.ContainsFunc(l.Gaps, func(g queues.Gap) bool { return g.Queue == "" })
}

// HasNoFailureQueue reports whether the source of l exists, and a search has found no parked or dead-letter queue.
// The caller names the single queues that could not be read, which may be anybody's.
func (f *Location) HasNoFailureQueue(ctx context.Context, l queues.Listing) bool {
	if l.Source == "" || len(l.Kept()) > 0 || isUnlisted(l) {
		return false
	}
	depth, err := broker.DescribeQueue(ctx, f.Broker.Broker, l.Source)
	if err != nil || depth.Retained {
		return false
	}
	if !OnKafka(f.Broker.Runtime) || depth.Consumers > 0 {
		return true
	}
	topic, _, _ := strings.Cut(l.Source, "/")
	groups, _ := app.WithReaders(ctx, f.Broker.Broker, []string{topic}) // Kafka also counts for a misspelt group
	return slices.Contains(groups, l.Source)
}
