package incident

import "fmt"

// This file works out which notifications a receiver (the log or a webhook) still has to get. Each entry records what
// each receiver has been sent, and [Entry.Due] compares that with the incident as it is now.

// Change is one notification that a receiver is to get.
type Change struct {
	ID, Kind string
	Told     Told // to be recorded with [Entry.Tell] once the notification has arrived

	// OfFailures is true for a further notification about the dead letters or held messages of an incident that was
	// announced before.
	OfFailures bool
}

// Told is what a receiver (the log or a webhook) has last been sent about an incident. It is stored as JSON.
type Told struct {
	Event string `json:",omitempty"` // empty until the receiver has got an alarm
	Count int64  `json:",omitempty"` // of messages; for a wave of dead letters, their rate
	Over  bool   `json:",omitempty"` // the receiver has got the end

	WaveNews, HoldNews int `json:",omitempty"` // further notifications so far: see [FollowedFailures.News]
}

// Due returns the notifications that a receiver has not got yet, in order. It gets none until [Entry.Tell] has
// subscribed it.
func (e *Entry) Due(receiver string) (due []Change) {
	told, subscribed := e.Told[receiver]
	if !subscribed || told.Over || e.Pending {
		return nil
	}
	if !e.isSilenced() {
		due = e.dueAlarms(told)
	}
	hasOrGetsAlarm := told.Event != "" || len(due) > 0
	// An end is sent only after an alarm, and not for a mere report, such as a plan's result.
	if hasOrGetsAlarm && !e.EndedAt.IsZero() && !e.IsReport() {
		due = append(due, Change{ID: e.endKind() + "/" + e.ID(), Kind: e.endKind(), Told: Told{Event: e.Event, Over: true}})
	}
	return due
}

// isSilenced reports whether the entry sends no alarm now. The end of an earlier alarm is still sent.
func (e *Entry) isSilenced() bool {
	waitsForQueueAlarm := e.Deferred && e.EndedAt.IsZero()
	isCoveredByAnother := e.PartOf != ""
	return e.Muted || e.Snoozed || isCoveredByAnother || waitsForQueueAlarm
}

// dueAlarms returns the first of these that the receiver lacks: the current event, news of dead letters and held
// messages, or that the incident has grown.
func (e *Entry) dueAlarms(told Told) []Change {
	toldAfterwards := told
	toldAfterwards.Event = e.Event
	toldAfterwards.Count = e.Count
	if e.IsWave() {
		toldAfterwards.Count = e.DeadLetterRate
	}
	failures := e.dueFailures(told)
	switch {
	case told.Event != e.Event:
		return []Change{{ID: e.eventID(), Kind: e.Kind, Told: toldAfterwards}}
	case len(failures) > 0:
		return failures
	case e.hasGrownFrom(told.Count):
		return []Change{{ID: fmt.Sprint(Growing, "/", e.ID(), "/", told.Count), Kind: Growing, Told: toldAfterwards}}
	}
	return nil
}

// hasGrownFrom reports whether the failed messages have grown enough since toldCount to be announced again. It is false
// for a backlog, which is expected to grow while nobody consumes it.
func (e *Entry) hasGrownFrom(toldCount int64) bool {
	if !e.ClearSince.IsZero() { // the problem has gone, and the incident is about to end
		return false
	}
	if e.IsWave() { // new dead letters are compared by their rate
		return e.alarmKind() == Untaken && e.DeadLetterRate >= growthFactor*toldCount
	}
	countIsOfFailedMessages := e.OfGroup() || e.Kind == Untaken

	// On a busy queue, failures pile up at a steady rate without anything getting worse. So expect toldCount for each
	// minute of the incident. SteadyFor has those minutes, and is 0 if the queue has not been busy.
	atSteadyRate := toldCount * max(e.SteadyFor, 1)
	return countIsOfFailedMessages && e.Count >= max(minGrownCount, growthFactor*atSteadyRate)
}

// eventID is the id of the notification for Event. For a new or returning group and for a plan, that is Event itself.
// Other events get the time of their incident too, because they can occur again in a later one.
func (e *Entry) eventID() string {
	if e.Kind == New || e.Kind == Back || e.Plan != 0 {
		return e.Event
	}
	return fmt.Sprint(e.Event, "/", e.Since.UnixMicro())
}

// Tell records what a receiver has been sent. With the zero Told, it subscribes the receiver to the incident.
func (e *Entry) Tell(receiver string, told Told) {
	if e.Told == nil {
		e.Told = map[string]Told{}
	}
	e.Told[receiver] = told
}

// DeliveryError says that a receiver has not taken all notifications. Its text has no secret, so it may be stored and
// shown.
type DeliveryError struct {
	Err       error
	Delivered []string // the ids of the notifications that arrived before the error
}

// Error implements error.
func (e *DeliveryError) Error() string { return e.Err.Error() }
