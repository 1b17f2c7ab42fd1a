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

// A queue has one alarm at a time, but an open alarm must not hide a second bug. So its entry follows the queue's wave
// (its run of new dead letters) and its hold (its held or postponed messages). If those seem to come from another bug,
// they get a further notification within the same incident.
//
// Errors tell two bugs apart. The list cannot read messages, so [List.Questions] tells serve, the monitoring server,
// which to read, and [List.Answer] takes the result. Without an error, the time at which the failures began decides.
//
// Where a function takes a kind, [Untaken] means the wave, and [Held] the hold.

const (
	// For sameBugWindow after an alarm, new failures still count as its bug. That outlasts the default backoff schedule,
	// after which the messages that were failing at the alarm become dead letters.
	sameBugWindow = 5 * time.Minute

	// When everything fails, each consumer dead-letters a few messages as samples of the error, and holds the rest.
	// Fewer than maxSamples dead letters are taken for such samples.
	maxSamples = 10

	// Errors are read again after minNewForRead more failures, and not before minTimeBetweenReads has passed, because a
	// read hides the messages from others for a moment. Failures that still lack their alarm are read at once.
	minNewForRead       = 5
	minTimeBetweenReads = 2 * time.Minute

	// maxNamedErrors bounds the alarms of a service whose errors all differ.
	maxNamedErrors = 10
)

// Failures describes a queue's new dead letters, or its held messages. It stays zero until they have lasted long enough
// for an alarm of their own.
type Failures struct {
	Since        time.Time `json:",omitzero"` // also tells this wave or hold from the next
	Count        int64     `json:",omitempty"`
	Text, Advice string    `json:",omitempty"`
	AreRetries   bool      `json:",omitempty"` // they are only postponed, or may be ordinary retries
	MayBeLive    bool      `json:",omitempty"` // only a queue's name suggests that they have failed
}

// FollowedFailures is a wave or a hold, with what its incident has read and announced of it.
type FollowedFailures struct {
	Failures
	Covered time.Time `json:",omitzero"`  // the Since of the last wave or hold that needs no further alarm
	News    int       `json:",omitempty"` // each increase sends a further notification

	ReadAt    time.Time `json:",omitzero"`  // when their error was last read
	ReadCount int64     `json:",omitempty"` // Count at that time
	Sample    int64     `json:",omitempty"` // how many were new at that time
}

// follow takes the current failures. If they are a new wave or hold, none of them has been read.
func (f *FollowedFailures) follow(current Failures) {
	if !current.Since.IsZero() && !current.Since.Equal(f.Since) {
		f.ReadCount = 0
	}
	f.Failures = current
	f.ReadCount = min(f.ReadCount, current.Count) // the count can fall, and Unread must not be negative
}

// Unread counts the failures that have come since their error was last read.
func (f *FollowedFailures) Unread() int64 { return f.Count - f.ReadCount }

// FailuresOf returns the entry's hold for the kind [Held], and otherwise its wave.
func (e *Entry) FailuresOf(kind string) *FollowedFailures {
	if kind == Held {
		return &e.Hold
	}
	return &e.Wave
}

// followFailures takes the verdict's wave and hold, and marks each as covered if the entry's alarm accounts for it.
func (e *Entry) followFailures(v Verdict) {
	e.Wave.follow(v.Wave)
	e.Hold.follow(v.Hold)
	if e.alarmIsAboutFailures() && e.beganWithAlarm(e.Wave.Failures) {
		e.Wave.Covered = e.Wave.Since
	}
	// An alarm about dead letters covers the hold only if both seem to be the same bug. Any other alarm covers it.
	holdIsSameBug := !e.Hold.AreRetries && e.beganWithAlarm(e.Hold.Failures)
	if e.alarmKind() != Untaken || holdIsSameBug {
		e.Hold.Covered = e.Hold.Since
	}
}

// beganWithAlarm reports whether the failures began before the entry's alarm, or within sameBugWindow after it.
func (e *Entry) beganWithAlarm(f Failures) bool {
	alarmAt := cmp.Or(e.DueAt, e.Since)
	return f.Since.Before(alarmAt.Add(sameBugWindow))
}

// alarmIsAboutFailures is false for an alarm about a wait or a pause, or about messages that are only postponed.
func (e *Entry) alarmIsAboutFailures() bool {
	switch e.alarmKind() {
	case Untaken, Failing, Braked:
		return true
	case Held:
		return !e.Hold.AreRetries
	}
	return false
}

// lacksAlarm reports whether there is a wave or hold, as chosen by kind, that no alarm accounts for. After an alarm
// about failures, fewer than maxSamples dead letters count as that same bug.
func (e *Entry) lacksAlarm(kind string) bool {
	f := e.FailuresOf(kind)
	areSamples := kind == Untaken && e.alarmIsAboutFailures() && f.Count < maxSamples
	return !f.Since.IsZero() && !f.Since.Equal(f.Covered) && !areSamples
}

// Question asks serve to read the main error of an incident's dead letters or held messages.
type Question struct {
	Of   *Entry
	Kind string // Held for the held messages; Untaken, or Failing (see failing.go), for the dead letters
}

// Questions returns the errors that serve should read now, to tell whether an open alarm hides another bug.
func (l *List) Questions(now time.Time) (all []Question) {
	for _, e := range l.Entries() {
		hasOpenAlarm := l.Open[e.Key] == e && e.OfConsumer() && e.wasAnnounced()
		silenced := e.Muted || e.Snoozed
		if !hasOpenAlarm || silenced || e.awaitsFailingAlarm() {
			continue
		}
		if e.FailingCheck == failingUnchecked {
			all = append(all, Question{e, Failing})
			continue
		}
		for _, kind := range []string{Untaken, Held} {
			if e.lacksAlarm(kind) || e.FailuresOf(kind).isWorthReading(now) {
				all = append(all, Question{e, kind})
			}
		}
	}
	return all
}

func (f *FollowedFailures) isWorthReading(now time.Time) bool {
	return f.Unread() >= minNewForRead && now.Sub(f.ReadAt) >= minTimeBetweenReads
}

// MainError is the error that at least half of the read messages have. It is zero if there is no such error, or if the
// messages may not be read.
type MainError struct {
	Title string
	Group string // the id of their group, if they are in the failure store
}

// Answer takes the error that serve has read for a question. If the failures seem to be a bug that no alarm has
// mentioned, a further notification becomes due. Each error is announced once.
func (l *List) Answer(q Question, found MainError, now time.Time) {
	e := l.Open[q.Of.Key] // q.Of is from an earlier copy of the list
	if e == nil {
		return
	}
	f := e.FailuresOf(q.Kind)
	if !f.ReadAt.Equal(q.Of.FailuresOf(q.Kind).ReadAt) { // another server has answered first
		return
	}
	if q.Kind == Failing {
		e.answerFailing(found, now)
		return
	}

	// Go by the time at which the failures began, unless there are errors to compare.
	isOtherBug := e.lacksAlarm(q.Kind)
	if found.Title != "" && len(e.NamedErrors) > 0 {
		isOtherBug = !slices.Contains(e.NamedErrors, errorID(found.Title)) && len(e.NamedErrors) < maxNamedErrors
	}
	if isOtherBug && !l.groupHasOwnAlarm(found.Group, e.Since) {
		f.News++
	}
	if found.Title != "" || isOtherBug { // their error was compared, or they were taken for another bug without one
		f.Covered = f.Since
	}
	e.NoteNamed(found.Title)
	f.Sample = f.Unread()
	f.ReadCount = f.Count
	f.ReadAt = now
}

// groupHasOwnAlarm reports whether a group of stored messages has an incident that began after since, and that no other
// alarm covers.
func (l *List) groupHasOwnAlarm(group string, since time.Time) bool {
	for _, e := range l.Open {
		isThatGroup := e.OfGroup() && e.Group == group
		if isThatGroup && e.PartOf == "" && e.Since.After(since) {
			return true
		}
	}
	return false
}

// NoteNamed records that a notification of a queue's incident names the error with this title, which may be empty.
func (e *Entry) NoteNamed(title string) {
	if !e.OfConsumer() || title == "" {
		return
	}
	id := errorID(title)
	if len(e.NamedErrors) < maxNamedErrors && !slices.Contains(e.NamedErrors, id) {
		e.NamedErrors = append(e.NamedErrors, id)
	}
}

// errorID returns a hash of an error's title. The title itself may have personal data, which an erasure would miss in
// the list. All hidden errors of secret messages have the same id.
func errorID(title string) string {
	if IsSecretTitle(title) {
		title = sensitive.HiddenError
	}
	sum := sha256.Sum256([]byte(title))
	return hex.EncodeToString(sum[:6])
}

// dueFailures returns the further notifications about the wave and the hold that a receiver has not got.
func (e *Entry) dueFailures(told Told) (due []Change) {
	if told.WaveNews < e.Wave.News && e.Wave.Text != "" {
		told.WaveNews = e.Wave.News
		told.Count = max(told.Count, e.DeadLetterRate) // so that the same wave is not also announced as growing
		due = append(due, Change{ID: fmt.Sprint(Untaken, "/", e.ID(), "/", e.Wave.News), Kind: Untaken, Told: told, OfFailures: true})
	}
	if told.HoldNews < e.Hold.News && e.Hold.Text != "" {
		told.HoldNews = e.Hold.News
		due = append(due, Change{ID: fmt.Sprint(Held, "/", e.ID(), "/", e.Hold.News), Kind: Held, Told: told, OfFailures: true})
	}
	return due
}
