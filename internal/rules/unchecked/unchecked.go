// Package unchecked counts the messages that a filter could not judge, as when a body cannot be read. Those are not
// selected, and people must be told. The count travels in the context, from the searches to whoever reports it, because
// one command runs many searches through signatures that cannot change.
//
// Start with [Collect] for a search of the failure store, and [WithWarnings] for a scan of a broker.
package unchecked

import (
	"context"
	"strings"
	"sync"
)

const (
	maxCauses = 3
	separator = "; or "
)

// JoinCauses returns list with those causes of more that it lacks, up to maxCauses in all. Both are texts in which
// separator joins the causes.
func JoinCauses(list, more string) string {
	for cause := range strings.SplitSeq(more, separator) {
		if !strings.Contains(list, cause) && strings.Count(list, separator) < maxCauses-1 {
			list = strings.TrimPrefix(list+separator+cause, separator)
		}
	}
	return list
}

// Count says how many messages were not judged, and why. It has the fields of triage.Unchecked, so that each converts
// to the other.
type Count struct {
	Count int
	Cause string
}

// Set has the stored messages that were not judged. It keeps their numbers, because several searches may meet the same
// message, as a list and its total do. It is not safe for concurrent use.
type Set struct {
	numbers map[int64]bool
	causes  string

	reported int // the largest count from [Set.Report]

	// A search by the index of words does not meet a message whose words could not be indexed. The store adds those to
	// the set separately, and sets IndexRead so that it does so only once.
	IndexRead bool
}

type setKey struct{}

// Collect returns a context for the searches of one filter in the failure store, and the set that they fill. If ctx
// already has a set, it uses that.
func Collect(ctx context.Context) (context.Context, *Set) {
	if s := In(ctx); s != nil {
		return ctx, s
	}
	s := &Set{numbers: map[int64]bool{}}
	return context.WithValue(ctx, setKey{}, s), s
}

// In returns the set of a context, or nil.
func In(ctx context.Context) *Set {
	s, _ := ctx.Value(setKey{}).(*Set)
	return s
}

// Add records that the message with this number was not judged. It does nothing if s or cause is nil.
func (s *Set) Add(number int64, cause error) {
	if s != nil && cause != nil {
		s.numbers[number] = true
		s.causes = JoinCauses(s.causes, cause.Error())
	}
}

// Report takes the count of a search that a remote console has run. Its messages may be those of an earlier search, so
// only the largest count is kept. It does nothing if s is nil.
func (s *Set) Report(c Count) {
	if s != nil && c.Count > 0 {
		s.reported = max(s.reported, c.Count)
		s.causes = JoinCauses(s.causes, c.Cause)
	}
}

// Count returns the count so far.
func (s *Set) Count() Count { return Count{max(len(s.numbers), s.reported), s.causes} }

type warnKey struct{}

// WithWarnings returns a context in which scans of a broker's queues call warn. A command may scan a queue several
// times, so each text is passed on once.
func WithWarnings(ctx context.Context, warn func(text string)) context.Context {
	var said sync.Map
	return context.WithValue(ctx, warnKey{}, func(text string) {
		if _, again := said.LoadOrStore(text, true); !again {
			warn(text)
		}
	})
}

// Warn calls the function of [WithWarnings], if ctx has one.
func Warn(ctx context.Context, text string) {
	if warn, ok := ctx.Value(warnKey{}).(func(string)); ok {
		warn(text)
	}
}
