// Package unchecked carries the messages that a filter could not judge from a search to whoever reports them.
// It uses the context, because one command runs many searches through signatures that are fixed.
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

// JoinCauses adds causes to a short list of distinct ones.
func JoinCauses(list, more string) string {
	for cause := range strings.SplitSeq(more, separator) {
		if !strings.Contains(list, cause) && strings.Count(list, separator) < maxCauses-1 {
			list = strings.TrimPrefix(list+separator+cause, separator)
		}
	}
	return list
}

// Count can be converted to package triage's Unchecked.
type Count struct {
	Count int
	Cause string
}

// Set holds stored messages by number, so that a list and its count do not add up. It is for one goroutine.
type Set struct {
	numbers map[int64]bool
	causes  string

	reported int // the most that a console has counted

	// IndexRead is true once the set has the messages that the search index leaves out.
	IndexRead bool
}

type setKey struct{}

// Collect returns a context for the searches of one filter in the failure store, and their set. It keeps a set that ctx has.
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

// Add does nothing if s or cause is nil.
func (s *Set) Add(number int64, cause error) {
	if s != nil && cause != nil {
		s.numbers[number] = true
		s.causes = JoinCauses(s.causes, cause.Error())
	}
}

// Report takes the count of a search that ran on a console. Its messages may be those of an earlier search, so
// counts do not add up. It does nothing if s is nil.
func (s *Set) Report(c Count) {
	if s != nil && c.Count > 0 {
		s.reported = max(s.reported, c.Count)
		s.causes = JoinCauses(s.causes, c.Cause)
	}
}

// Count returns the messages so far.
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
