package movecmd

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// countHolds adds the parts for the held messages that the replay sends, and names those that it leaves. A held message
// is still on its way to its queue, so only --from sends it elsewhere or changes it. After trouble with another place,
// all of them stay.
func (j *replayJob) countHolds(ctx context.Context, afterTrouble bool) (err error) {
	f := j.flags
	switch flags := f.detourArgs(); {
	case len(flags) > 0:
		findHeld(ctx, j.session, &f.selector, "replay "+strings.Join(flags, " ")).Print(j.Runtime)
		return nil
	case afterTrouble:
		findHeld(ctx, j.session, &f.selector, "resume").Print(j.Runtime)
		return nil
	}
	for _, q := range j.session.Queues.HoldsFor(j.options.Select) {
		if !j.isFull() {
			err = errors.Join(err, j.countHold(ctx, q))
		}
	}
	return err
}

func (j *replayJob) countHold(ctx context.Context, q queues.FailureQueue) error {
	f := j.flags
	seen := heldPreview{job: j, source: q.OnlySource(), room: max(j.options.Limit-j.counted(), 0), shown: map[string]int{}}
	query := contents.HoldQuery{Select: j.options.Select, Takes: seen.takes, Begin: seen.begin}
	query.Select.Found = nil // the replay reports the ids that it takes
	h, wasRead, warnings := readHold(ctx, j.session, q, query)
	warnings.Print(j.Runtime)
	if h.Unsure || !wasRead {
		j.session.Coverage.Incomplete = true
	}
	j.noteHeldLeft(h)
	if h.Count == 0 {
		return nil
	}
	p := j.newPart(h.Queue)
	p.hold = &h
	p.source = triage.Place{Queue: h.Queue}
	p.destinations = []string{h.Source}
	p.isOurs = true
	p.mayLeave = true
	p.wasRead = true
	p.goal = queuesession.CapAtLimit(seen.sendable, p.options.Limit)
	j.checker.Move.Ours = true
	j.watcher.addParked(j.session.Driver, h.Source)
	err := p.checkTarget(ctx, h.Source)
	if err == nil && f.dryRun {
		err = j.rehearseHeld(ctx, p)
	} else if err == nil {
		err = p.accept(ctx)
	}
	if err != nil {
		return p.ensureJSONResult(err)
	}
	return nil
}

// heldPreview shows each held message once, although a sweep may make the read begin again.
type heldPreview struct {
	job    *replayJob
	source string
	room   int // that --limit leaves, or 0

	shown    map[string]int // by name
	inScan   map[string]int
	sendable int // in this scan
}

func (h *heldPreview) begin() {
	h.inScan = map[string]int{}
	h.sendable = 0
}

func (h *heldPreview) takes(m *broker.Stored) bool {
	if !h.job.checker.TakesHeld(m) {
		return false
	}
	o := h.job.options
	o.Queue = h.source
	if _, refusal := o.Copy(m); refusal != "" { // the replay reports it
		return true
	}
	h.sendable++
	name := triage.Name(m)
	h.inScan[name]++
	isNew := h.inScan[name] > h.shown[name]
	isWithinLimit := h.room == 0 || h.sendable <= h.room
	if isNew && isWithinLimit && !h.job.flags.dryRun { // A dry run fills the preview later, in rehearseHeld.
		h.shown[name]++
		h.job.see(m, h.source)
	}
	return true
}

// rehearseHeld scans only once, because it prints as it goes.
func (j *replayJob) rehearseHeld(ctx context.Context, p *replayPart) error {
	goal := p.goal
	p.options.Queue = p.hold.Source
	p.options.Counted = p.hold.Taken
	_, err := j.session.Holds.Scan(ctx, p.from, func(q readcost.Queue) (contents.HoldScan, error) {
		p.options.Window = triage.WindowOf(q.Depth)
		return contents.HoldScan{Done: true}, p.runDry(ctx)
	})
	if err == nil && p.outcome.Moved+p.outcome.Refused < goal {
		j.doubtHeld(*p.hold)
	}
	return err
}

// sendHeld replays the counted messages of a hold. Those that leave it meanwhile are not missing: their hold has ended.
func (j *replayJob) sendHeld(ctx context.Context, p *replayPart) error {
	p.options.Bounds = p.withProgress(p.options.Bounds, p.goal)
	outcome, err := j.checker.ReplayHeld(ctx, j.session.Holds, *p.hold, p.options)
	p.progress.Clear()
	missed := p.goal - outcome.Moved - outcome.Failed - outcome.Refused
	if outcome.Incomplete == moves.HoldWasChanging {
		j.doubtHeld(*p.hold)
	} else if missed > 0 && err == nil {
		j.noteMissedHeld(*p.hold, missed, outcome)
	}
	return p.finish(outcome, err)
}

// noteMissedHeld says what has become of so many counted messages that the replay of a hold queue did not find.
func (j *replayJob) noteMissedHeld(hold contents.Hold, missed int, outcome triage.Outcome) {
	if outcome.Incomplete == "" {
		j.Notef("%s: its consumer has taken %s meanwhile, and returns them itself", hold.Queue, textfmt.Count(missed, "held message"))
		return
	}
	// The broker hides them from the scan, and they may be due much later.
	j.session.Coverage.Incomplete = true
	j.noteHeldLeft(contents.Hold{Queue: hold.Queue, Source: hold.Source, Unread: missed})
}

func (j *replayJob) leaveHeld(h contents.Hold) {
	j.noteHeldLeft(contents.Hold{Queue: h.Queue, Source: h.Source, Left: h.Count})
}

func (j *replayJob) doubtHeld(h contents.Hold) {
	j.session.Coverage.Incomplete = true
	j.noteHeldLeft(contents.Hold{Queue: h.Queue, Source: h.Source, Unsure: true})
}

// noteHeldLeft says which messages stay in a hold queue, and how to resume them.
func (j *replayJob) noteHeldLeft(hold contents.Hold) {
	describeHeldLeft(j.Runtime, hold, &j.flags.selector, "resume").Print(j.Runtime)
}
