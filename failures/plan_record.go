package failures

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// This file has the stored form of a plan, [planRecord], and of its items.

// planRecord is a plan as it is stored: the public [Plan], and the state that servers need to carry it out. It is
// stored as JSON, so its fields must keep their names.
type planRecord struct {
	Plan

	// Secret is part of each [replayID] of the plan, so that a stranger cannot forge a report on its messages.
	Secret string

	// Operators is a version flag for Filter. It is false in a record from an older release, whose filters had no
	// operators. There, -acme was the word acme, and no negation. See [planRecord.UnmarshalJSON].
	Operators bool

	// These are message numbers.
	Cursor   int64 // the plan has dealt with its messages up to this one
	Reserved int64 // those after Cursor, up to this one, may be in flight
	Last     int64 // its last message
	Newest   int64 // the newest message that it has considered, even if it has left that one out

	// Again has the states, other than [Waiting], in which the plan takes a message: see [Request.Again].
	Again []State `json:",omitempty"`

	// Origins is [Preview].Sources with the brokers. An older release leaves it out: see [planRecord.sources].
	Origins []Source `json:",omitempty"`

	// Places has the ids of the parked and dead-letter queues in which the plan's copies arrive if they fail again.
	Places map[int64]bool

	// Ahead has the numbers of messages beyond Cursor whose outcomes the current trial ignores. Such a message was sent
	// before the trial began. Or it was in doubt, sending it again has failed, and the trial has counted that failure.
	Ahead []int64 `json:",omitempty"`

	// Retried counts the trial's failed copies that their consumers are still retrying. The trial waits for those
	// retries until RetriedBy.
	Retried   int64     `json:",omitempty"`
	RetriedBy time.Time `json:",omitzero"`

	// Releases has an entry for each target, if the plan was scheduled for a release.
	Releases []releaseWatch `json:",omitempty"`

	// Followed is about the messages that have joined a plan which keeps trying.
	Followed followedMessages `json:",omitzero"`

	// OverflowKnown is true once a person was told that the copies may push live messages out of a full queue.
	// RoomChecked is true if a server has checked the targets since the last start: see [planExecutor.checkTargets].
	OverflowKnown, RoomChecked bool `json:",omitempty"`

	// CopiesIn names the dead-letter queues in which the filter has also selected a duplicate of a message that is sent
	// from another queue, as after a fanout. See [replayHistory].
	CopiesIn map[string]bool `json:",omitempty"`

	// Owners maps a dead-letter queue to the only queue that uses it, if the filter names that queue. Dead letters that
	// do not say where they failed are sent there.
	Owners map[string]string `json:",omitempty"`

	// These count held messages (see [HeldPart]). HeldUnlogged were sent, but are not yet in the audit log.
	// HeldFailedAgain were sent, and then parked.
	HeldUnlogged, HeldFailedAgain int64 `json:",omitempty"`

	// HeldBody is the text of [FirstBody] if the first message is a held one, which the store does not have. It is
	// dropped at the start. HeldBodyRules is the value of counterHideChanges when it was masked, and shows whether the
	// rules for hidden values have changed since.
	HeldBody      string `json:",omitempty"`
	HeldBodyRules int64  `json:",omitempty"`

	// Doubts counts the leases in a row that have ended with messages in doubt, and without progress. The plan stops at
	// [maxUnconfirmedLeases].
	Doubts int

	// Token is the fencing token of the server that has the lease on the plan. The lease ends at Until, unless that
	// server renews it.
	Token int64
	Until time.Time
}

func findPlan(t *tx, id int64) (*planRecord, error) {
	if found := queryPlans(t, `WHERE id = $1`, id); len(found) > 0 {
		return found[0], nil
	}
	return nil, planNotFound(id)
}

func planNotFound(id int64) error {
	return errorf(ErrNotFound, "there is no plan %d: see holdfast plan list", id)
}

// openPlans returns the plans that may still send something, oldest first.
func openPlans(t *tx) []*planRecord {
	return queryPlans(t, `WHERE open ORDER BY id`)
}

// reachedAllStored reports whether the plan has dealt with all of its messages that are in the store. Held messages may
// remain: see [planRecord.reachedAll].
func (p *planRecord) reachedAllStored() bool { return p.Cursor >= p.Last }

// hasUnsettledItems reports whether a server has reserved messages, and has not yet recorded whether it has sent them.
func (p *planRecord) hasUnsettledItems() bool { return p.Reserved > p.Cursor }

// mayTake reports whether a message is in a state in which the plan acts on it, and the plan has not done so yet.
func (p *planRecord) mayTake(m messageState) bool {
	return m.plan != p.ID && (m.state == Waiting || oneOf(m.state, p.Again...))
}

// public returns the plan as the caller may see it, with hidden values masked.
func (p *planRecord) public(t *tx) Plan {
	shown := p.retries().countedOnce()
	if len(p.Changes) > 0 {
		shown.Changes = p.parsedChanges().Lines(loadPolicy(t).Hide.rules(), t.bodies.hasPlan(t, p))
	}
	shown.Trial.Error = maskTrialError(t, p.ID, p.Trial.Error)
	if p.Held.Total > 0 && t.mayHaveUnmaskedNotes(p.ID) { // the titles may show what newer rules hide
		shown.Held.Titles = nil
	}
	shown.Note = maskStopReason(t, p.ID, p.Note)
	if t.hasTeams() {
		shown.KeepClosed = loadPolicy(t).shortestFor(t, p.sources(t)).KeepClosed
	}
	if !t.bodies.hasPlan(t, p) {
		shown.Filter = Filter(filter.MaskValues(string(p.Filter)))
	}
	if p.hasUnsettledItems() && !p.Stage.Active() {
		for _, it := range p.inFlightItems(t) {
			if it.mark != InDoubt { // those have their own count
				shown.Unconfirmed++
			}
		}
	}
	return shown
}

// enterStage changes the stage, and writes an event to the audit log, such as "replay started" if happened is
// "started". The caller saves the plan.
func (p *planRecord) enterStage(t *tx, stage Stage, by Act, happened string) {
	p.Stage = stage
	p.ChangedAt = t.Now
	p.Note = ""
	if oneOf(stage, Paused, Stopped, Cancelled) {
		p.Note = sanitize(by.Why, maxNote)
	}
	if !oneOf(stage, Ready, Asked) {
		p.HeldBody = ""
	}
	if stage.Final() {
		p.AwaitsRelease = false
	}
	if p.Retry != nil {
		p.Retry.NextAt = time.Time{}
	}
	ranUnattended := p.Release != "" || p.Retry != nil
	if stage == Finished && ranUnattended {
		p.retries().listForResultNotification(t)
	}
	p.auditStage(t, by, happened)
}

// auditStage logs a change of stage. If the plan was made or started, the event counts the messages that are to go.
// Otherwise it counts those that are dealt with. A plan that passes its trial also enters [Running], which is no start:
// by is then the plain systemAct, without a reason.
func (p *planRecord) auditStage(t *tx, by Act, happened string) {
	n := sum(p.Fates) - p.Followed.Retaken // a message that the plan has tried again counts once
	if oneOf(p.Stage, Ready, Asked, Trying, Running) && by != systemAct {
		n = p.ToGo()
	}
	detail := "hash " + p.Hash
	if len(p.Changes) > 0 {
		detail += "; " + p.parsedChanges().What()
	}
	if p.Held.Total > 0 {
		detail += fmt.Sprintf("; %d of its messages were held", p.Held.Total)
	}
	by.audit(t, Event{Action: string(p.Kind) + " " + happened, Plan: p.ID, Count: n, Detail: detail})
}

// countTransition updates the counts of the plan and of its trial for a message that is about to get the state to.
func (p *planRecord) countTransition(m messageState, to State, now time.Time) {
	isNewToPlan := m.plan != p.ID
	if !isNewToPlan {
		p.Fates[m.state]--
		if p.Fates[m.state] == 0 {
			delete(p.Fates, m.state)
		}
	}
	p.Fates[to]++
	isOnTrial := p.Kind == Replay && m.seq > p.Trial.After && !oneOf(m.seq, p.Ahead...)
	if !isOnTrial {
		return
	}
	if isNewToPlan {
		p.Trial.recordSent(now)
	}
	timedOutWithoutReport := m.state == NoNews && !m.hadOutcome
	lacksOutcome := isNewToPlan || m.state == Sent || timedOutWithoutReport
	if lacksOutcome && !oneOf(to, Sent, NoNews) {
		p.Trial.recordOutcome(to != Done)
	}
	p.trial().countRetry(m.state, to)
}

// replayID names the copy of one message in one plan. It travels in a header of the copy, and comes back with the
// report on it.
type replayID struct {
	plan   int64
	secret string
	seq    int64 // the message's number; negative for a [heldItem]
}

func (id replayID) String() string { return fmt.Sprintf("%d-%s.%d", id.plan, id.secret, id.seq) }

func parseReplayID(text string) (id replayID, ok bool) {
	plan, rest, _ := strings.Cut(text, "-")
	secret, seq, _ := strings.Cut(rest, ".")
	id.plan, _ = strconv.ParseInt(plan, 10, 32) // an invalid number fails the comparison below
	id.seq, _ = strconv.ParseInt(seq, 10, 64)
	id.secret = secret
	return id, id.String() == text
}

// redirects reports whether the plan sends any message to another queue than the one in which it has failed.
func (p *planRecord) redirects() bool {
	return p.Queue != "" && !maps.Equal(p.Sources, map[string]bool{p.Queue: true})
}
