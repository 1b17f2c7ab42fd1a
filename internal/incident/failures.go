package incident

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// A queue's open alarm stands for the dead letters and held messages of the same bug. Those of another are announced,
// as news of the same incident. Their errors tell the two apart, or else the time at which they began.

const (
	// sameBug outlasts the default backoff schedule, after which the failures of an alarm become dead letters.
	sameBug = 5 * time.Minute

	// maxSamples is how many messages a consumer parks before it holds the rest.
	maxSamples = 10

	// Errors are read again after minUnread more failures, and only after readPause, since a read hides messages for a moment.
	minUnread = 5
	readPause = 2 * time.Minute

	// maxNamedErrors bounds the alarms of a service whose errors all differ.
	maxNamedErrors = 10
)

// Failures is a queue's wave of dead letters, or its hold. It is zero unless that would alarm by itself.
type Failures struct {
	Since        time.Time `json:",omitzero"`
	Count        int64     `json:",omitempty"`
	Text, Advice string    `json:",omitempty"`
	AreRetries   bool      `json:",omitempty"` // none has had its last attempt
	MayBeLive    bool      `json:",omitempty"` // as in [Incident]
}

// FollowedFailures adds what an incident knows of them.
type FollowedFailures struct {
	Failures
	Covered time.Time `json:",omitzero"`  // the Since of those that an alarm stands for
	News    int       `json:",omitempty"` // how often they were announced beside the incident

	// Their error was last read at ReadAt, from the newest Sample of ReadCount.
	ReadAt            time.Time `json:",omitzero"`
	ReadCount, Sample int64     `json:",omitempty"`
}

func (f *FollowedFailures) follow(now Failures) {
	if !now.Since.IsZero() && !now.Since.Equal(f.Since) {
		f.ReadCount = 0
	}
	f.Failures = now
	f.ReadCount = min(f.ReadCount, now.Count)
}

// Unread counts those that have come since their error was last read.
func (f *FollowedFailures) Unread() int64 { return f.Count - f.ReadCount }

// FailuresOf returns the hold for the kind [Held], and otherwise the wave.
func (e *Entry) FailuresOf(kind string) *FollowedFailures {
	if kind == Held {
		return &e.Hold
	}
	return &e.Wave
}

func (e *Entry) followFailures(v Verdict) {
	e.Wave.follow(v.Wave)
	e.Hold.follow(v.Hold)
	if e.explainsWave() {
		e.Wave.Covered = e.Wave.Since
	}
	if e.announcedKind() != Untaken || !e.Hold.AreRetries && e.beganWith(e.Hold.Failures) {
		e.Hold.Covered = e.Hold.Since
	}
}

func (e *Entry) explainsWave() bool { return e.toldOfFailures() && e.beganWith(e.Wave.Failures) }

func (e *Entry) beganWith(f Failures) bool {
	return f.Since.Before(cmp.Or(e.DueAt, e.Since).Add(sameBug))
}

// toldOfFailures is false for an alarm about a wait, or about messages that are only postponed.
func (e *Entry) toldOfFailures() bool {
	kind := e.announcedKind()
	return kind == Untaken || kind == Failing || kind == Braked || kind == Held && !e.Hold.AreRetries
}

// isUncovered leaves out the few samples of a bug that was announced.
func (e *Entry) isUncovered(kind string) bool {
	f := e.FailuresOf(kind)
	areSamples := kind == Untaken && e.toldOfFailures() && f.Count < maxSamples
	return !f.Since.IsZero() && !f.Since.Equal(f.Covered) && !areSamples
}

// Question asks for the main error of an incident's wave or hold.
type Question struct {
	Of   *Entry
	Kind string // Untaken, Held or Failing
}

// Questions returns what [List.Answer] needs to know, to tell whether an open alarm hides another bug.
func (l *List) Questions(now time.Time) (all []Question) {
	for _, e := range l.Entries() {
		if l.Open[e.Key] != e || !e.OfConsumer() || !e.wasTold() || e.Muted || e.Snoozed || e.awaitsFailingAlarm() {
			continue
		}
		if e.FailingCheck == failingUnchecked {
			all = append(all, Question{e, Failing})
			continue
		}
		for _, kind := range []string{Untaken, Held} {
			f := e.FailuresOf(kind)
			if e.isUncovered(kind) || f.Unread() >= minUnread && now.Sub(f.ReadAt) >= readPause {
				all = append(all, Question{e, kind})
			}
		}
	}
	return all
}

// MainError is that of at least half of some failures. It is zero if they have none, or may not be read.
type MainError struct {
	Title string
	Group string // if the store has them
}

// Answer makes news of failures that no alarm has told of. Each error is announced once.
func (l *List) Answer(q Question, found MainError, now time.Time) {
	e := l.Open[q.Of.Key]
	if e == nil || !e.FailuresOf(q.Kind).ReadAt.Equal(q.Of.FailuresOf(q.Kind).ReadAt) { // another server was faster
		return
	}
	if q.Kind == Failing {
		e.answerFailing(found, now)
		return
	}
	f := e.FailuresOf(q.Kind)
	isNews := e.isUncovered(q.Kind)
	if found.Title != "" && len(e.NamedErrors) > 0 {
		isNews = !slices.Contains(e.NamedErrors, errorID(found.Title)) && len(e.NamedErrors) < maxNamedErrors
	}
	if isNews && !l.announcesGroup(found.Group, e.Since) {
		f.News++
	}
	if found.Title != "" || isNews {
		f.Covered = f.Since
	}
	e.NoteNamed(found.Title)
	f.Sample = f.Unread()
	f.ReadCount = f.Count
	f.ReadAt = now
}

// announcesGroup reports whether a group has got an alarm of its own since then, or is about to.
func (l *List) announcesGroup(group string, since time.Time) bool {
	for _, e := range l.Open {
		if e.OfGroup() && e.Group == group && e.PartOf == "" && e.Since.After(since) {
			return true
		}
	}
	return false
}

// NoteNamed records that a notification has had this error. The title may be empty.
func (e *Entry) NoteNamed(title string) {
	id := errorID(title)
	if e.OfConsumer() && title != "" && len(e.NamedErrors) < maxNamedErrors && !slices.Contains(e.NamedErrors, id) {
		e.NamedErrors = append(e.NamedErrors, id)
	}
}

// errorID keeps the text out of the list, where an erasure would miss it.
func errorID(title string) string {
	if IsSecretTitle(title) {
		title = sensitive.HiddenError
	}
	sum := sha256.Sum256([]byte(title))
	return hex.EncodeToString(sum[:6])
}

// dueFailures returns the news of the wave and the hold that a receiver has not heard.
func (e *Entry) dueFailures(told Told) (due []Change) {
	if told.WaveNews < e.Wave.News && e.Wave.Text != "" {
		told.WaveNews = e.Wave.News
		told.Count = max(told.Count, e.DeadLetterRate) // so that the same wave is not also growing
		due = append(due, Change{ID: fmt.Sprint(Untaken, "/", e.ID(), "/", e.Wave.News), Kind: Untaken, Told: told, OfFailures: true})
	}
	if told.HoldNews < e.Hold.News && e.Hold.Text != "" {
		told.HoldNews = e.Hold.News
		due = append(due, Change{ID: fmt.Sprint(Held, "/", e.ID(), "/", e.Hold.News), Kind: Held, Told: told, OfFailures: true})
	}
	return due
}
