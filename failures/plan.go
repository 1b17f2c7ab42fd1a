package failures

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// A plan is a bulk operation on stored messages, such as a replay. Its life, in the order in which to read:
//
//	plan_request.go     what a person asks for
//	plan_builder.go     selects the messages, stores an item for each, and makes the preview
//	plan_control.go     people start, approve, pause and cancel it
//	plan_scheduler.go   a server takes a lease on it
//	plan_executor.go    reserves and sends batches, with plan_lease.go and plan_publisher.go
//	trial.go            a replay sends a few messages first, and stops if they fail again
//	outcome.go          records what became of each copy
//
// This file has the plan as callers see it, and plan_record.go has the stored form.

// Stage is how far a plan has come. The set is closed.
type Stage string

// The stages.
const (
	Choosing  Stage = "choosing"  // its messages are being selected
	Ready     Stage = "ready"     // they are fixed, and it waits for its start
	Asked     Stage = "asked"     // it waits for the approval of a second person
	Trying    Stage = "trial"     // it sends a few messages, and waits for their outcomes
	Running   Stage = "running"   // it sends the rest
	Paused    Stage = "paused"    // by a person, or until its next trial: see [Plan.Waits]
	Stopped   Stage = "stopped"   // by itself; Note says why
	Finished  Stage = "done"      // it has dealt with every message; outcomes may still come
	Cancelled Stage = "cancelled" // the messages that it has not reached stay as they are
)

// Active reports whether a plan in this stage should be carried out now.
func (s Stage) Active() bool { return s == Trying || s == Running }

// Final reports whether a plan in this stage will never do anything again.
func (s Stage) Final() bool { return s == Finished || s == Cancelled }

// Plan is a bulk operation on stored messages, such as a replay or a discard. Its set of messages is fixed, unless it
// has a [Retry].
type Plan struct {
	ID int64 `json:"id"`
	Request

	Stage     Stage     `json:"stage"`
	Note      string    `json:"note,omitempty"` // why the plan has stopped or was cancelled, or what it waits for
	ChangedAt time.Time `json:"changed_at"`     // of the stage

	Author   string    `json:"author"`
	Why      string    `json:"why"`
	MadeAt   time.Time `json:"made_at"`
	Starter  string    `json:"started_by,omitempty"`
	Approver string    `json:"approved_by,omitempty"`

	// AwaitsRelease is true while the plan waits for a new release of the consumers: see [Plans.StartAfterRelease].
	// Release is the release that has started it.
	AwaitsRelease bool   `json:"awaits_release,omitempty"`
	Release       string `json:"release,omitempty"`

	// Retry is set if the plan repeats its trial by itself: see [Plans.KeepTrying]. GaveUp counts the messages that
	// such a plan no longer tries, and leaves to a person.
	Retry  *Retry `json:"retry,omitempty"`
	GaveUp int64  `json:"gave_up,omitempty"`

	Preview
	Progress

	Held HeldPart `json:"held,omitzero"`

	// Server names the server that carries the plan out. It has last renewed its lease at SeenAt.
	Server string    `json:"server,omitempty"`
	SeenAt time.Time `json:"seen_at,omitzero"`

	// SideEffects says what it costs to browse the plan's queues, such as a counted delivery. Only the plans of a
	// [Mirror] have them, because they look for their messages on the broker.
	SideEffects []string `json:"side_effects,omitempty"`

	// KeepClosed is the retention for the plan's messages, in place of [Policy].KeepClosed. It is only set in a store
	// with teams.
	KeepClosed time.Duration `json:"keep_closed_ns,omitempty"`

	blocked bool // it waits for another plan, which sends to the same queue
}

// Preview describes what a plan will do.
type Preview struct {
	// Total is the number of the plan's messages. Hash covers them and the request, so that an approval is for exactly
	// this plan.
	Total int64  `json:"total"`
	Hash  string `json:"hash"`

	Targets []Target         `json:"targets,omitempty"`
	Groups  map[string]int64 `json:"groups,omitempty"` // messages by group id; after 20 groups, the rest are "others"

	// Sources are the queues in which the matching messages have failed, including the messages that the plan leaves
	// out.
	Sources map[string]bool `json:"sources,omitempty"`

	// Twins is how many of Total may reach their consumer twice. They seem to be duplicates of another message, or an
	// earlier plan may have delivered them already.
	Twins int64 `json:"twins,omitempty"`

	// FromOriginals is how many of Total are edited copies that have failed. The plan sends their unedited originals
	// instead. KeptEdits is how many may still have an earlier edit, because the store cannot find their originals.
	FromOriginals int64 `json:"from_originals,omitempty"`
	KeptEdits     int64 `json:"kept_edits,omitempty"`

	// MixedOrigins is set if the plan redirects messages that have failed in different queues to one queue. It names
	// some of the queues in which they have failed.
	MixedOrigins []string `json:"mixed_origins,omitempty"`

	// PatienceChosen is true if a person has set [Request].Patience. The trial is then not lengthened to cover a
	// service's own retries.
	PatienceChosen bool `json:"patience_chosen,omitempty"`

	// Wrappers is how many of Total are only sent because of [Request].AcceptWrappers.
	Wrappers int64 `json:"wrappers,omitempty"`

	// LargeHeaders is true if one of its messages has [triage.LargeHeaders].
	LargeHeaders bool `json:"large_headers,omitempty"`

	// These count the messages that match the filter, but are not part of Total. Refused counts by reason, and Taken by
	// the id of the open plan that has them. Beyond did not fit within the limit. Newer have arrived since the plan was
	// made; only [Plans.Get] counts them.
	Refused map[string]int64 `json:"refused,omitempty"`
	Taken   map[int64]int64  `json:"taken,omitempty"`
	Beyond  int64            `json:"beyond,omitempty"`
	Newer   Count            `json:"newer,omitzero"`

	// Unchecked counts the messages that are left out because the filter could not judge them.
	Unchecked triage.Unchecked `json:"unchecked,omitzero"`
}

// Target is a queue to which a plan sends messages.
type Target struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`
	Count  int64  `json:"count"`

	// Bytes is the size of their bodies.
	Bytes int64 `json:"bytes,omitempty"`

	// FailedIn is the release in which the newest of these messages has failed.
	FailedIn string `json:"failed_in,omitempty"`

	// Ours is true if a consumer of Holdfast has parked or held one of the messages from this queue. Such a consumer
	// reports what becomes of each copy.
	Ours bool `json:"ours,omitempty"`

	// Republisher names the consumer's library if it needs a further permission to retry a copy: see
	// [triage.Republisher] and [triage.NeedsRetryPermission].
	Republisher string `json:"republisher,omitempty"`

	// Seen is the last polled status of the queue. Only [Plans.Get] sets it.
	Seen Sighting `json:"seen,omitzero"`
}

// Progress counts what a plan has done.
type Progress struct {
	// Fates counts the messages that the plan has dealt with, by their state. [Waiting] counts the discards that were
	// undone.
	Fates map[State]int64 `json:"fates"`

	// Skipped counts, by reason, the messages for which no copy has arrived.
	Skipped map[string]int64 `json:"skipped,omitempty"`

	// InDoubt counts the messages that still wait in the store, although a copy may have arrived. Repeated counts those
	// that were in doubt, and were sent again.
	InDoubt  int64 `json:"in_doubt,omitempty"`
	Repeated int64 `json:"repeated,omitempty"`

	// Unconfirmed messages were in flight when the plan was paused, stopped or cancelled, and no server has recorded
	// their outcome yet. Their copies may have arrived.
	Unconfirmed int64 `json:"unconfirmed,omitempty"`

	// Quiet is true once the copies on which nobody has reported were consumed, and have not failed again in time: see
	// [triage.EndTaken]. A later failure still counts.
	Quiet bool `json:"quiet,omitempty"`

	Trial Trial `json:"trial,omitzero"`
}

// ToGo returns how many messages the plan has not reached.
func (p *Plan) ToGo() int64 {
	return p.Total - sum(p.Fates) - sum(p.Skipped) - p.InDoubt - p.Unconfirmed - p.Held.Gone - p.Held.Left
}

func sum[K comparable](counts map[K]int64) (all int64) {
	for _, n := range counts {
		all += n
	}
	return all
}

// countText adds one to the count of a text: see [addCount].
func countText(counts *map[string]int64, text string) { addCount(counts, text, 1) }

// addCount adds n to the count of a text, and makes the map if it is nil. The texts may all differ, and the map is
// stored, so those that no longer fit are counted as "others".
func addCount(counts *map[string]int64, text string, n int64) {
	const maxTexts = 20
	if *counts == nil {
		*counts = map[string]int64{}
	}
	if (*counts)[text] == 0 && len(*counts) >= maxTexts {
		text = "others"
	}
	(*counts)[text] += n
}

// planRecord is a plan as it is stored: the public [Plan], and the state that servers need to carry it out. It is
// stored as JSON, so its fields must keep their names.
type planRecord struct {
	Plan

	// Secret is part of each [replayID] of the plan, so that a stranger cannot forge a report on its messages.
	Secret string

	// Operators is false in a record from a release whose filters had no operators, so that -acme was a plain word. See
	// [planRecord.UnmarshalJSON].
	Operators bool

	// These are message numbers. The plan has dealt with its messages up to Cursor, and those from there up to Reserved
	// may be in flight. Last is its last message. Newest is the newest message that it has considered, even if it has
	// left that one out.
	Cursor, Reserved, Last, Newest int64

	// Again has the states, other than [Waiting], in which the plan takes a message: see [Request.Again].
	Again []State `json:",omitempty"`

	// Origins is [Preview].Sources with the brokers. An older release leaves it out: see [planRecord.sources].
	Origins []Source `json:",omitempty"`

	// Places has the ids of the parked and dead-letter queues in which the plan's copies arrive if they fail again.
	Places map[int64]bool

	// Ahead has the numbers of messages beyond Cursor whose outcomes the current trial ignores. They were sent before
	// it began, or they are in doubt and it has already counted a failed second send.
	Ahead []int64 `json:",omitempty"`

	// Retried counts the trial's failed copies that their consumers are still retrying. The trial waits for those
	// retries until RetriedBy.
	Retried   int64     `json:",omitempty"`
	RetriedBy time.Time `json:",omitzero"`

	// Releases has an entry for each target, if the plan was scheduled for a release.
	Releases []releaseWatch `json:",omitempty"`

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

// hasUnsettledItems reports whether a server has reserved messages, and has not yet recorded whether it has sent them.
func (p *planRecord) hasUnsettledItems() bool { return p.Reserved > p.Cursor }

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
	p.AwaitsRelease = p.AwaitsRelease && !stage.Final()
	if p.Retry != nil {
		p.Retry.NextAt = time.Time{}
	}
	if stage == Finished && (p.Release != "" || p.Retry != nil) {
		p.retries().rememberResult(t)
	}
	n := sum(p.Fates) - p.Followed.Retaken
	if oneOf(stage, Ready, Asked, Trying, Running) && by != systemAct { // a trial that has passed counts what it has sent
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

// systemActf is systemAct with a reason.
func systemActf(format string, args ...any) Act {
	return Act{By: systemAct.By, Why: fmt.Sprintf(format, args...)}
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
	if p.Kind != Replay || m.seq <= p.Trial.After || oneOf(m.seq, p.Ahead...) {
		return
	}
	if isNewToPlan {
		p.Trial.recordSent(now)
	}
	if (isNewToPlan || m.state == Sent || m.state == NoNews && !m.hadOutcome) && !oneOf(to, Sent, NoNews) {
		p.Trial.recordOutcome(to != Done)
	}
	p.trial().countRetry(m.state, to)
}

// mayTake reports whether a message is in a state in which the plan acts on it, and the plan has not done so yet.
func (p *planRecord) mayTake(m messageState) bool {
	return m.plan != p.ID && (m.state == Waiting || oneOf(m.state, p.Again...))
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
	id.plan, _ = strconv.ParseInt(plan, 10, 32) // after an error in either number, the result does not print as text
	id.seq, _ = strconv.ParseInt(seq, 10, 64)
	id.secret = secret
	return id, id.String() == text
}
