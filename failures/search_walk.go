package failures

import (
	"context"
	"time"
)

// This section drives a [messageSearch] in steps: for one page within a time limit, or through all matches in many
// short transactions.

// searchTimeout is how long a person waits for a page or a count.
const searchTimeout = 3 * time.Second

// walkStep is the most messages that a search examines in one step.
const walkStep = 2000

// take returns up to n matches. With fewer, the search has ended or has run out of time.
func (s *messageSearch) take(t *tx, n int) []int64 {
	return s.takeUntil(t, n, time.Now().Add(searchTimeout))
}

// takeUntil is take with a deadline. It examines n messages first, and twice as many in each further step.
func (s *messageSearch) takeUntil(t *tx, n int, deadline time.Time) (seqs []int64) {
	step := min(n, walkStep)
	for len(seqs) < n && !s.ended() && time.Now().Before(deadline) {
		seqs = append(seqs, s.next(t, step)...)
		step = min(2*step, walkStep)
		if s.onProgress != nil && len(seqs) < n {
			s.onProgress()
		}
	}
	return seqs[:min(n, len(seqs))]
}

// walkMatches calls visit with all matches, newest first. No transaction is open while visit runs. Messages that arrive
// during the walk are not part of it.
func walkMatches(ctx context.Context, db database, f Filter, visit func(seqs []int64) error) error {
	var s *messageSearch // the first transaction starts it
	for s == nil || !s.ended() {
		var seqs []int64
		err := db.read(ctx, "selecting messages", func(t *tx) (err error) {
			if s == nil {
				if s, err = newSearch(t, f); err != nil {
					return err
				}
				s.reportProgress(ctx, t)
			}
			seqs = s.next(t, walkStep)
			return nil
		})
		if err == nil && len(seqs) > 0 {
			err = visit(seqs)
		}
		if err != nil {
			return err
		}
		if s.onProgress != nil {
			s.onProgress()
		}
	}
	return nil
}

type progressKey struct{}

// WithProgress returns a context in which a plan, an export, and a list or count of messages report how far their
// selection has got.
func WithProgress(ctx context.Context, report func(percent int)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// reportProgress makes the search report to the function of [WithProgress], if ctx has one. Progress is the share of
// the numbers that the cursor has passed. Call it before moving the cursor to a later page, so that this page's
// progress goes on where that of the last one ended.
func (s *messageSearch) reportProgress(ctx context.Context, t *tx) {
	report, wanted := ctx.Value(progressKey{}).(func(int))
	if !wanted {
		return
	}
	top := s.cursor
	bottom := max(s.after, queryValue[int64](t, `SELECT seq FROM {states} ORDER BY seq LIMIT 1`))
	if top > bottom {
		s.onProgress = func() { report(int(100 * (top - max(s.cursor, bottom)) / (top - bottom))) }
	}
}
