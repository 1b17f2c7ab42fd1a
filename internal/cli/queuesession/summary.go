package queuesession

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// Uncounted is the count of messages that were not counted.
	Uncounted = contents.Uncounted

	summarySample = 200    // messages of each queue
	sharedSample  = 10_000 // of a dead-letter queue that several groups share
	summaryErrors = 3      // of each queue
)

// Summary says what is in a queue, and beside it.
type Summary struct {
	Type     string `json:"type"` // always "queue_summary"
	Queue    string `json:"queue"`
	Waiting  int64  `json:"waiting"`  // with those that consumers have
	Retrying int64  `json:"retrying"` // in delay queues; people are told [Summary.AllRetrying]
	Held     int64  `json:"held"`
	Parked   int64  `json:"parked"` // with the dead letters

	// Failed is Parked and the held messages that are not Postponed. It leaves out Unnamed, as a replay does, and whatever may
	// be live work.
	queues.FailedCount
	Unnamed []queues.UnnamedLetters `json:"unnamed,omitempty"`

	// Postponed is how many of Held wait because their handler has asked for that. They have not failed.
	Postponed int64 `json:"postponed,omitempty"`

	// WithConsumers is how many of Waiting are delivered, but not acknowledged.
	WithConsumers int64 `json:"with_consumers,omitempty"`

	// ParkedAtMost says that Parked may include messages of other queues.
	ParkedAtMost bool `json:"parked_at_most,omitempty"`

	// LastHeldAt is zero unless all held messages were read. Only their consumer knows how long a hold is.
	LastHeldAt time.Time `json:"last_held_at,omitzero"`

	Errors []SummaryError `json:"errors,omitempty"`

	// HasNoReader is as in [contents.Contents].
	HasNoReader bool `json:"-"`

	mayPostponeMore bool // the unread part of the hold may add to Postponed
}

// SummaryError is one of the most frequent errors among the first messages of a state.
type SummaryError struct {
	State string `json:"state"` // retrying, held or parked
	Error string `json:"error"`
}

// QueueCount is what a command has found in one failure queue.
type QueueCount = contents.QueueCount

// AllRetrying counts the messages that will be tried again, and have not failed for good. It may be [Uncounted].
func (s *Summary) AllRetrying() int64 {
	if s.Retrying < 0 && s.Postponed == 0 {
		return Uncounted
	}
	return max(s.Retrying, 0) + s.Postponed
}

// Headline words the numbers.
func (s *Summary) Headline() string { return s.FailedText() + " failed, " + s.unfailedText() }

// Counts is Headline for a command that lists no groups, so it also says how many of the failed messages are held.
func (s *Summary) Counts(now time.Time) string {
	switch held := s.Held - s.Postponed; {
	case s.Held == Uncounted && !s.HasNoReader:
		return fmt.Sprintf("%s failed (held ones not counted), %s", s.FailedText(), s.unfailedText())
	case held > 0:
		return fmt.Sprintf("%s failed (%s held%s), %s", s.FailedText(), CountText(held), HoldEndText(s.LastHeldAt, now), s.unfailedText())
	}
	return s.Headline()
}

func (s *Summary) unfailedText() string {
	retrying := CountText(s.AllRetrying())
	if s.mayPostponeMore {
		retrying = "at least " + retrying
	}
	return fmt.Sprintf("%s retrying, %s waiting%s", retrying, CountText(s.Waiting), s.consumersText())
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

// HoldEndText follows the word held. It assumes the default, because only a consumer knows how long its hold is.
func HoldEndText(lastHeld, now time.Time) string {
	until := lastHeld.Add(defaults.Hold)
	switch {
	case lastHeld.IsZero():
		return ""
	case until.After(now):
		return " until " + until.UTC().Format("15:04 UTC") + " by default"
	}
	return " beyond the default " + textfmt.Age(defaults.Hold)
}

// Print writes the summary as text, or as a line of JSON.
func (s *Summary) Print(r *cmdutil.Runtime) error {
	if r.JSON() {
		return r.EmitJSON(s)
	}
	lines := []string{render.Printable(s.Queue) + ": " + s.Counts(r.Now())}
	for _, letters := range s.Unnamed {
		lines = append(lines, "  "+render.Printable(letters.String()))
	}
	for _, e := range s.Errors {
		lines = append(lines, render.Truncate("  "+e.State+": "+render.Printable(e.Error), r.TextWidth()))
	}
	_, err := fmt.Fprintln(r.Stdout, strings.Join(lines, "\n"))
	return err
}

// Summarize counts the messages of the source of l. It counts only the failure queues that are not among known, and reads
// errors only where that is free.
func (f *Location) Summarize(ctx context.Context, l queues.Listing, known map[string]QueueCount) Summary {
	return f.SummarizeAll(ctx, []queues.Listing{l}, known)[0]
}

// SummarizeAll is [Location.Summarize] for several queues at once.
func (f *Location) SummarizeAll(ctx context.Context, listings []queues.Listing, known map[string]QueueCount) (all []Summary) {
	for i, c := range f.newCounter().Count(ctx, listings, known) {
		s := Summary{
			Type: "queue_summary", Queue: listings[i].Source, Waiting: c.Waiting, WithConsumers: c.WithConsumers, Retrying: c.Retrying,
			Held: c.Held, Postponed: c.Postponed, Parked: c.Parked, ParkedAtMost: c.ParkedAtMost, HasNoReader: c.HasNoReader,
		}
		for _, q := range listings[i].Queues {
			tally := c.Places[q.Name]
			if _, shown := known[q.Name]; tally.Messages > 0 && (!shown || q.Role == queues.RoleRetry) {
				tally = f.addSample(ctx, &s, q, tally)
				c.Places[q.Name] = tally
			}
			if q.Role == queues.RoleHold {
				s.LastHeldAt = tally.Newest
				s.mayPostponeMore = tally.Postponed > 0 && tally.Read < tally.Messages
			}
		}
		s.FailedCount = c.Failed()
		all = append(all, s)
	}
	return all
}

func (f *Location) newCounter() *contents.Counter {
	var mu sync.Mutex // a location is for one goroutine
	c := &contents.Counter{Driver: f.Broker.Broker, Holds: f.Holds}
	c.Stored = func(ctx context.Context, queue string, answered bool) (int, bool) {
		if f.Broker.isStored(queue) {
			return f.Broker.countStored(queue), true
		}
		mu.Lock()
		defer mu.Unlock()
		return Uncounted, answered && f.Broker.IsMarkedDrained(ctx, queue)
	}
	if f.Catalog.Topology != nil {
		c.Statistics = func(ctx context.Context, queue string) queues.FailureQueue {
			mu.Lock()
			defer mu.Unlock()
			return f.APIInfo(ctx, f.Broker.Runtime, queue)
		}
	}
	return c
}

var summaryStates = map[queues.Role]string{queues.RoleRetry: "retrying", queues.RoleHold: "held", queues.RoleParked: "parked", queues.RoleDead: "parked"}

func summaryState(q queues.FailureQueue, m *broker.Stored) string {
	if q.Role == queues.RoleHold && !contents.HasFailed(m) {
		return summaryStates[queues.RoleRetry]
	}
	return summaryStates[q.Role]
}

// addSample reads the first messages of q if that is free. It adds their errors to s, and returns t with what they show.
func (f *Location) addSample(ctx context.Context, s *Summary, q queues.FailureQueue, t QueueCount) QueueCount {
	b := f.Broker.Broker
	depth, err := readcost.Describe(ctx, b, q.Name)
	if err != nil || depth.Cost(ctx, q.ReadKind()).Level != readcost.Free {
		return t
	}
	var all triage.Summary
	origins := Origins{}
	counts := map[string]int{}
	examples := map[string]SummaryError{}
	place := placeOf(q, s.Queue, f.byTopic())
	options := triage.ListOptions{Look: summarySample, Window: triage.WindowOf(depth.Depth), Ambiguous: true}
	isSharedByGroups := t.AtMost && q.Role == queues.RoleDead && resolve.HasTopics(b)
	if isSharedByGroups { // only its letters say how many each group has
		options.Look = sharedSample
	}
	outcome, err := triage.List(ctx, b, place, options, func(m *broker.Stored) error {
		if t.IsDoubtful && LacksFailureRecord(m) {
			t.Live++
			return nil
		}
		all.Add(m)
		origins[triage.Source(m)]++
		failure := triage.Failure(m)
		group := fingerprint.ID(failure)
		counts[group]++
		if counts[group] == 1 {
			examples[group] = SummaryError{summaryState(q, m), f.Broker.Runtime.Hiding().Text(m, fingerprint.Line(failure))}
		}
		return nil
	})
	s.addErrors(counts, examples)
	if err == nil && outcome.Total >= depth.Messages {
		t.Newest = all.Newest
		t.AtMost = t.AtMost && !isSharedByGroups
	}
	if q.Role != queues.RoleDead {
		return t
	}
	t.Read += all.Count // those in a store count as read
	t.Messages = max(t.Messages-t.Live-outcome.Elsewhere-outcome.Unknown, t.Read)
	if place.Of == "" {
		return t
	}
	t, apart := f.Assign(ctx, t, q.Name, s.Queue, origins)
	s.Unnamed = append(s.Unnamed, apart...)
	return t
}

// addErrors takes the examples of the largest groups. Both maps are by group.
func (s *Summary) addErrors(counts map[string]int, examples map[string]SummaryError) {
	groups := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(groups, func(a, b string) int { return counts[b] - counts[a] })
	for _, group := range groups[:min(len(groups), summaryErrors)] {
		if e := examples[group]; !slices.Contains(s.Errors, e) {
			s.Errors = append(s.Errors, e)
		}
	}
}

// HasNoFailureQueue reports whether the source of l exists, and a search has found no parked or dead-letter queue.
// The caller names the single queues that could not be read, which may be anybody's.
func (f *Location) HasNoFailureQueue(ctx context.Context, l queues.Listing) bool {
	if l.Source == "" || len(l.Kept()) > 0 || l.IsUnlisted() {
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
	groups, _ := resolve.Groups(ctx, f.Broker.Broker, topic) // Kafka also counts for a misspelt group
	return slices.Contains(groups, l.Source)
}
