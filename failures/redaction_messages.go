package failures

import (
	"iter"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// maskedError is what a batch keeps of a [masked.Message], whose decoded body may be large.
type maskedError struct {
	line      string
	quoted    redact.Words
	hasHidden bool // the message has hidden values, quoted or not
}

// mask returns the message as people see it, and sets r.masked.
func (r *parsedMessage) mask(rules redact.Rules) *masked.Message {
	shown := masked.Of(rules, r.Stored)
	r.masked = maskedError{line: sanitize(shown.Line(r.errorText), maxLine), hasHidden: !shown.Empty()}
	if r.masked.hasHidden {
		r.masked.quoted = shown.Quoted(r.errorText)
	}
	return shown
}

// asShown reads the message again if it has hidden values, because any of its details may come from a hidden header.
func (r *parsedMessage) asShown(shown *masked.Message) *parsedMessage {
	if len(shown.Hidden) == 0 {
		return r
	}
	seen := *r
	seen.Stored = shown.Stored()
	seen.Message.Body = r.Message.Body // a wrapper is recognised by it
	seen.entry = triage.NewEntry(seen.Stored, triage.Detail{NoGroup: true})
	texts := shown.Entry(r.entry)
	seen.entry.Error = texts.Error
	seen.entry.Cause = texts.Cause
	seen.entry.FirstError = texts.FirstError
	seen.errorText = shown.Mask(r.errorText)
	if r.libraryID != "" {
		seen.libraryID = triage.LibraryID(seen.Stored)
	}
	return &seen
}

// eachMessage loads a batch at a time.
func eachMessage(t *tx, seqs []int64) iter.Seq[storedMessage] {
	return func(yield func(storedMessage) bool) {
		for rest := seqs; len(rest) > 0; {
			var some []storedMessage
			some, rest = loadBatch(t, rest)
			for _, m := range some {
				if !yield(m) {
					return
				}
			}
		}
	}
}

// summaries returns those of the messages that are in a matching bucket, newest first.
func (s *messageSearch) summaries(t *tx, seqs []int64) []Summary {
	all := s.storedSummaries(t, seqs)
	if len(all) == 0 || !t.mayBeUnmasked() {
		return all
	}
	rules := loadPolicy(t).Hide.rules()
	lines := map[int64]string{}
	for m := range eachMessage(t, seqs) {
		if shown := masked.Of(rules, m.Stored); !shown.Empty() {
			lines[m.seq] = sanitize(shown.Line(triage.Failure(m.Stored)), maxLine)
		}
	}
	for i := range all {
		if line, found := lines[all[i].Number]; found {
			all[i].Error = line
		}
	}
	return all
}

// distrustIndex has each word that the index finds checked in the message.
func (q *parsedFilter) distrustIndex() {
	for _, part := range q.root.Children {
		if part.Kind == filter.Words && !slices.Contains(q.scanned, part) {
			q.scanned = append(q.scanned, part)
		}
	}
}
